package server

import (
	_ "embed"
	"net/http"
)

//go:embed openapi.yaml
var openAPIDocument []byte

func (s *server) openAPI(w http.ResponseWriter, _ *http.Request) error {
	SetHeaders(w, CurrentMeta(s.Store), "application/yaml")
	_, _ = w.Write(openAPIDocument) // fails only if the client has disconnected
	return nil
}
