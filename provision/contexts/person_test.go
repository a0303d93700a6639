package contexts

import (
	"encoding/json"
	"encoding/pem"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/pgctl/pgctl/api/client"
	"github.com/pgctl/pgctl/api/login"
)

func TestDeviceLoginSurvivesBrokenConnection(t *testing.T) {
	var polls atomic.Int32
	daemon := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch {
		case strings.HasSuffix(r.URL.Path, "/device"):
			_ = json.NewEncoder(w).Encode(login.DeviceLogin{DeviceCode: "code"})
		case polls.Add(1) == 1:
			panic(http.ErrAbortHandler) // closes the connection without a response
		default:
			_ = json.NewEncoder(w).Encode(login.Grant{Token: "token"})
		}
	}))
	defer daemon.Close()
	ca := filepath.Join(t.TempDir(), "ca.pem")
	text := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: daemon.Certificate().Raw})
	if err := os.WriteFile(ca, text, 0o600); err != nil {
		t.Fatal(err)
	}
	cfg := client.Config{Addresses: []string{daemon.URL}, CA: ca}
	grant, err := ProviderLogin{Flow: login.DeviceFlow, ShowDevice: func(login.DeviceLogin) {}}.run(t.Context(), cfg)
	if err != nil || grant.Token != "token" {
		t.Errorf("got %+v, %v", grant, err)
	}
}
