package server

import (
	_ "embed"
	"net/http"
	"strconv"

	"github.com/pgctl/pgctl/api"
)

//go:embed openapi.yaml
var openAPIDocument []byte

func (s *server) openAPI(w http.ResponseWriter, _ *http.Request) error {
	m := s.currentMeta()
	w.Header().Set("Content-Type", "application/yaml")
	w.Header().Set(api.HeaderIndex, strconv.FormatUint(m.Index, 10))
	w.Header().Set(api.HeaderAge, strconv.FormatInt(m.AgeMs, 10))
	_, _ = w.Write(openAPIDocument) // fails only if the client has disconnected
	return nil
}
