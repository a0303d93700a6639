package pamoauth

import (
	"context"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strings"
	"testing"
	"time"

	"github.com/pgctl/pgctl/api/login"
	"github.com/pgctl/pgctl/lab/issuer"
	"github.com/pgctl/pgctl/model"
)

// signIn returns the request for the grant of a code login that bob has approved.
func signIn(t *testing.T, c *Checker) login.GrantRequest {
	t.Helper()
	answers := make(chan url.Values, 1)
	client := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		answers <- r.URL.Query()
	}))
	defer client.Close()

	redirectURI := client.URL + "/callback"
	started, err := c.StartCodeLogin(t.Context(), "test", redirectURI)
	if err != nil {
		t.Fatal(err)
	}
	issuer.Approve(t, started.URL, "bob")
	answer := <-answers
	if answer.Get("state") != started.State {
		t.Errorf("the redirect has %v", answer)
	}
	return login.GrantRequest{Code: answer.Get("code"), Verifier: started.Verifier, RedirectURI: redirectURI}
}

func TestCodeLogin(t *testing.T) {
	t.Parallel()
	address := issuer.Start(t)
	for client, secretName := range map[string]string{issuer.CodeClientID: "", issuer.ConfidentialID: "oidc"} {
		c := checkerOf(Config{Issuer: address, ClientID: client, ClientSecret: secretName, Scopes: []string{"openid"}})
		secret := issuer.IntrospectionSecret + "\n"
		c.Secret = func(context.Context, string, string) (string, error) { return secret, nil }

		_, err := c.StartDeviceLogin(t.Context(), "test")
		if model.CodeOf(err) != model.CodeRefused || !strings.Contains(err.Error(), "not allowed for this client") {
			t.Errorf("%s: the device flow fails without the provider's description: %v", client, err)
		}

		stolen := signIn(t, c)
		stolen.Verifier = strings.Repeat("x", 43)
		if _, err := c.Grant(t.Context(), "test", stolen); model.CodeOf(err) != model.CodeUnauthorized {
			t.Errorf("%s: a code without its verifier: %v", client, err)
		}

		grant, err := c.Grant(t.Context(), "test", signIn(t, c))
		if err == nil {
			grant, err = c.Grant(t.Context(), "test", login.GrantRequest{RefreshToken: grant.RefreshToken})
		}
		if err != nil {
			t.Fatalf("%s: %v", client, err)
		}
		expect(t, c, "bob", grant.Token, pass)

		if _, err := c.StartCodeLogin(t.Context(), "test", "http://example.com/"); model.CodeOf(err) != model.CodeInvalid {
			t.Errorf("a redirect without TLS: %v", err)
		}

		secret = "wrong"
		_, err = c.Grant(t.Context(), "test", login.GrantRequest{RefreshToken: grant.RefreshToken})
		if secretName != "" && !strings.Contains(model.AsError(err).Hint, "oidc.client_secret_name") {
			t.Errorf("a wrong secret: %v", err)
		}
	}
}

// standIn returns a checker for a provider that gives reply to every request of a login.
func standIn(t *testing.T, status int, reply map[string]any) *Checker {
	provider := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Content-Type", "application/json")
		if self := "http://" + r.Host; r.Method == http.MethodGet {
			_ = json.NewEncoder(w).Encode(map[string]string{
				"issuer": self, "token_endpoint": self + "/token", "device_authorization_endpoint": self + "/device",
			})
			return
		}
		w.WriteHeader(status)
		_ = json.NewEncoder(w).Encode(reply)
	}))
	t.Cleanup(provider.Close)
	return checkerOf(Config{Issuer: provider.URL, ClientID: "pgctl"})
}

// Entra ID dates iat five minutes back.
func TestExpiryFollowsExp(t *testing.T) {
	exp := time.Now().Add(time.Hour).Unix()
	payload := base64.RawURLEncoding.EncodeToString(fmt.Appendf(nil, `{"iat":%d,"exp":%d}`, exp-3900, exp))
	c := standIn(t, http.StatusOK, map[string]any{
		"access_token": "a", "expires_in": 5000, "id_token": "e30." + payload + ".c2ln",
	})
	grant, err := c.Grant(t.Context(), "test", login.GrantRequest{DeviceCode: "code"})
	if err != nil || grant.Expires.Unix() != exp || grant.ExpiresInSeconds > 3600 {
		t.Errorf("got %+v, %v", grant, err)
	}
}

// Google spells the link verification_url, and answers a pending poll with the status 428.
func TestDeviceLoginAsAtGoogle(t *testing.T) {
	const link = "https://example.com/device"
	c := standIn(t, http.StatusOK, map[string]any{"device_code": "d", "user_code": "u", "verification_url": link})
	if device, err := c.StartDeviceLogin(t.Context(), "test"); err != nil || device.URL != link {
		t.Errorf("got %+v, %v", device, err)
	}

	c = standIn(t, http.StatusPreconditionRequired, map[string]any{"error": "authorization_pending"})
	if grant, err := c.Grant(t.Context(), "test", login.GrantRequest{DeviceCode: "d"}); err != nil || grant.Token != "" {
		t.Errorf("got %+v, %v", grant, err)
	}
}

func TestRefusalHasDescriptionButNoSecret(t *testing.T) {
	c := standIn(t, http.StatusBadRequest, map[string]any{
		"error": "invalid_grant", "error_description": "AADSTS530035: blocked\x1b[2J by security defaults: s3cret",
	})
	_, err := c.Grant(t.Context(), "test", login.GrantRequest{RefreshToken: "s3cret"})
	if model.CodeOf(err) != model.CodeUnauthorized || !strings.Contains(err.Error(), "by security defaults") ||
		strings.Contains(err.Error(), "s3cret") || strings.Contains(err.Error(), "\x1b") {
		t.Errorf("got %v", err)
	}
}
