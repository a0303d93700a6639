package pamoauth

import (
	"context"
	"encoding/base64"
	"net/http"
	"net/url"
	"strings"
	"testing"
	"time"

	"github.com/pgctl/pgctl/api/login"
	"github.com/pgctl/pgctl/lab/issuer"
	"github.com/pgctl/pgctl/model"
)

const audience = "urn:example:postgres"

func after(c *Checker, d time.Duration) *Checker {
	c.now = func() time.Time { return time.Now().Add(d) }
	return c
}

type noKeys struct{ http.RoundTripper }

func (n noKeys) RoundTrip(r *http.Request) (*http.Response, error) {
	if r.URL.Path == "/jwks" {
		return nil, http.ErrServerClosed
	}
	return n.RoundTripper.RoundTrip(r)
}

func TestRealIssuer(t *testing.T) {
	t.Parallel()
	address := issuer.Start(t)
	jwt := issuer.Login(t, address, issuer.ClientID, "bob", audience)
	opaque := issuer.Login(t, address, issuer.ClientID, "bob", "")
	foreign := issuer.Login(t, address, "other", "bob", "")

	t.Run("JWT", func(t *testing.T) {
		config := Config{Issuer: address, Audience: audience}
		expect(t, checkerOf(config), "bob", jwt.Access, pass)
		expect(t, checkerOf(config), "alice", jwt.Access, deny)
		expect(t, checkerOf(config), "bob", jwt.ID, deny)
		expect(t, checkerOf(config), "bob", opaque.Access, deny)
		expect(t, after(checkerOf(config), 24*time.Hour), "bob", jwt.Access, deny)

		parts := strings.Split(jwt.Access, ".")
		encode := base64.RawURLEncoding.EncodeToString
		payload, _ := base64.RawURLEncoding.DecodeString(parts[1])
		altered := encode([]byte(strings.Replace(string(payload), `"bob"`, `"eve"`, 1)))
		expect(t, checkerOf(config), "eve", parts[0]+"."+altered+"."+parts[2], deny)
		expect(t, checkerOf(config), "bob", encode([]byte(`{"alg":"none"}`))+"."+parts[1]+".", deny)

		keyless := &provider{Config: config, http: &http.Client{Transport: noKeys{http.DefaultTransport}}}
		if _, err := keyless.identify(t.Context(), jwt.Access, time.Now()); err == nil || model.CodeOf(err) != fail {
			t.Errorf("without the issuer's keys: %v", err)
		}
		config.RequiredClaims = map[string]string{"client_id": "other"}
		expect(t, checkerOf(config), "bob", jwt.Access, deny)
		expect(t, checkerOf(Config{Issuer: address}), "bob", jwt.Access, fail)
		expect(t, checkerOf(Config{Issuer: address + "/", Audience: audience}), "bob", jwt.Access, fail)
	})

	t.Run("ID token", func(t *testing.T) {
		c := checkerOf(Config{Issuer: address, ClientID: issuer.ClientID})
		expect(t, c, "bob", opaque.ID, pass)
		expect(t, c, "bob", foreign.ID, deny)
	})

	t.Run("ID token that is not renewed", func(t *testing.T) { testUnrenewedIDToken(t, address) })

	t.Run("introspection", func(t *testing.T) {
		secret := map[string]string{ClientIDKey: issuer.IntrospectionID, ClientSecretKey: issuer.IntrospectionSecret}
		c := checkerOf(Config{Issuer: address, ClientID: issuer.ClientID, IntrospectionSecret: "oidc"})
		c.Secret = func(_ context.Context, _, key string) (string, error) {
			if secret[key] == "" {
				return "", model.Errorf(model.CodeNotFound, "no such secret")
			}
			return secret[key], nil
		}
		expect(t, c, "bob", opaque.Access, pass)
		expect(t, c, "bob", foreign.Access, deny)
		expect(t, c, "bob", someToken, deny)

		revocation := url.Values{"client_id": {issuer.ClientID}, "token": {opaque.Access}}
		response, err := http.PostForm(address+"/token/revocation", revocation)
		if err != nil {
			t.Fatal(err)
		}
		response.Body.Close()
		expect(t, after(c, cacheTTL), "bob", opaque.Access, deny)

		for _, secret[ClientSecretKey] = range []string{"wrong", ""} {
			expect(t, c, "bob", someToken, fail)
		}
	})
}

func testUnrenewedIDToken(t *testing.T, address string) {
	c := checkerOf(Config{Issuer: address, ClientID: "minimal", Scopes: []string{"openid", "offline_access"}})
	device, err := c.StartDeviceLogin(t.Context(), "test")
	if err != nil {
		t.Fatal(err)
	}
	issuer.Approve(t, device.URL, "bob")
	grant, err := c.Grant(t.Context(), "test", login.GrantRequest{DeviceCode: device.DeviceCode})
	if left := time.Until(grant.Expires); err != nil || left < 30*time.Minute || left > time.Hour {
		t.Fatalf("a token for one hour lasts %s: %v", left, err)
	}
	_, err = c.Grant(t.Context(), "test", login.GrantRequest{RefreshToken: grant.RefreshToken})
	if model.CodeOf(err) != model.CodeUnauthorized || !strings.Contains(err.Error(), "does not renew") {
		t.Errorf("the renewal: %v", err)
	}
}
