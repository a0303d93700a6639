package contexts

import (
	"encoding/json"
	"encoding/pem"
	"errors"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/api/client"
	"github.com/pgctl/pgctl/api/login"
	"github.com/pgctl/pgctl/model"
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
	cfg := configFor(t, daemon)
	grant, err := ProviderLogin{Flow: login.DeviceFlow, ShowDevice: func(login.DeviceLogin) {}}.run(t.Context(), cfg)
	if err != nil || grant.Token != "token" {
		t.Errorf("got %+v, %v", grant, err)
	}
}

// configFor closes daemon at the end of the test.
func configFor(t *testing.T, daemon *httptest.Server) client.Config {
	t.Cleanup(daemon.Close)
	ca := filepath.Join(t.TempDir(), "ca.pem")
	text := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: daemon.Certificate().Raw})
	if err := os.WriteFile(ca, text, 0o600); err != nil {
		t.Fatal(err)
	}
	return client.Config{Addresses: []string{daemon.URL}, CA: ca}
}

// The provider has changed its keys, so a token is refused long before it expires.
func TestRefusedTokenIsRenewedOnce(t *testing.T) {
	for accepted, wantsSuccess := range map[string]bool{"renewed": true, "none": false} {
		var renewals atomic.Int32
		cfg := configFor(t, httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			switch {
			case strings.HasSuffix(r.URL.Path, "/login/token"):
				renewals.Add(1)
				_ = json.NewEncoder(w).Encode(login.Grant{Token: "renewed", RefreshToken: "next", ExpiresInSeconds: 3600})
			case r.Header.Get("Authorization") == "Bearer "+accepted:
				_ = json.NewEncoder(w).Encode(api.Tokens{})
			default:
				w.WriteHeader(http.StatusUnauthorized)
				_ = json.NewEncoder(w).Encode(model.Errorf(model.CodeUnauthorized, "unknown key"))
			}
		})))
		cfg.Token = filepath.Join(t.TempDir(), "token")
		grant := login.Grant{Token: "first", RefreshToken: "refresh", Expires: time.Now().Add(time.Hour)}
		if err := errors.Join(os.WriteFile(cfg.Token, []byte("first"), 0o600), saveGrant(cfg.Token, grant)); err != nil {
			t.Fatal(err)
		}

		cfg.TokenSource = PersonalToken(cfg)
		daemon, err := client.New(cfg)
		if err != nil {
			t.Fatal(err)
		}
		_, err = daemon.Tokens(t.Context())
		daemon.Close()
		if (err == nil) != wantsSuccess || renewals.Load() != 1 {
			t.Errorf("if the daemon accepts %s: %v after %d renewals", accepted, err, renewals.Load())
		}
	}
}
