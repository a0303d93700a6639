package pamoauth

import (
	"cmp"
	"context"
	"encoding/json"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/coreos/go-oidc/v3/oidc"
)

// discoveryTTL is how long the issuer's endpoints and keys are used. It bounds the life of a withdrawn key.
const discoveryTTL = 15 * time.Minute

// provider asks one identity provider about tokens.
type provider struct {
	Config
	clientID, clientSecret string // for introspection

	http       *http.Client
	discovered atomic.Pointer[discovery]
}

type discovery struct {
	*oidc.Provider
	expires time.Time
}

func (p *provider) identify(ctx context.Context, token string, now time.Time) (Identity, error) {
	if p.Issuer == "" {
		return p.tokenInfo(ctx, token, now)
	}
	if p.Audience == "" && p.ClientID == "" { // every token of the issuer would do, whatever it was meant for
		return Identity{}, unavailable("oidc.issuer requires oidc.audience or oidc.client_id")
	}

	issuer, err := p.discover(ctx, now)
	if err != nil {
		return Identity{}, err
	}
	if p.IntrospectionSecret != "" {
		return p.introspect(ctx, issuer, token, now)
	}
	return p.verifyJWT(ctx, issuer, token, now)
}

func (p *provider) discover(ctx context.Context, now time.Time) (*oidc.Provider, error) {
	if d := p.discovered.Load(); d != nil && now.Before(d.expires) {
		return d.Provider, nil
	}
	issuer, err := oidc.NewProvider(oidc.ClientContext(ctx, p.http), p.Issuer)
	if err != nil {
		return nil, unavailable("OpenID Connect discovery failed for oidc.issuer %s: %s", p.Issuer, excerpt(err, ""))
	}
	p.discovered.Store(&discovery{issuer, now.Add(discoveryTTL)})
	return issuer, nil
}

// tokenInfo uses the endpoint of pam_configuration.
func (p *provider) tokenInfo(ctx context.Context, token string, now time.Time) (Identity, error) {
	prefix, policy, err := parseTokenInfo(p.TokenInfo)
	if err != nil {
		return Identity{}, unavailable("neither oidc.issuer nor a valid pam_configuration is set")
	}
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, prefix+url.QueryEscape(token), nil)
	if err != nil {
		return Identity{}, unavailable("pam_configuration has an invalid URL")
	}

	c, status, err := fetchClaims(p.http, request)
	refusals := []int{http.StatusBadRequest, http.StatusUnauthorized, http.StatusForbidden, http.StatusNotFound}
	switch {
	case slices.Contains(refusals, status) || (c["active"] != nil && c["active"] != true):
		return Identity{}, refused("the token-info endpoint does not accept the token (HTTP status %d)", status)
	case err != nil:
		return Identity{}, unavailable("the token-info request failed: %s", excerpt(err, token))
	}
	return policy.identify(c, now.Add(c.seconds("expires_in")), now)
}

// introspect uses RFC 7662. There, an error status concerns pgctl's credentials and says nothing about the token.
func (p *provider) introspect(ctx context.Context, issuer *oidc.Provider, token string, now time.Time) (
	Identity, error,
) {
	form := url.Values{"token": {token}, "token_type_hint": {"access_token"}}
	request, err := formRequest(ctx, issuer, "introspection_endpoint", form)
	if err != nil {
		return Identity{}, err
	}
	request.SetBasicAuth(url.QueryEscape(p.clientID), url.QueryEscape(p.clientSecret)) // RFC 6749, section 2.3.1

	c, _, err := fetchClaims(p.http, request)
	switch {
	case err != nil:
		return Identity{}, unavailable("the introspection request failed: %s", excerpt(err, token))
	case c["active"] != true:
		return Identity{}, refused("the issuer reports that the token is not active, " +
			"which Keycloak also does if the token's aud lacks the introspecting client")
	case p.Audience != "" && !c.hasAudience(p.Audience), p.Audience == "" && c["client_id"] != p.ClientID:
		return Identity{}, refused("the token was not issued for %s", cmp.Or(p.Audience, p.ClientID))
	}
	return p.issuerPolicy().identify(c, time.Unix(0, 0).Add(c.seconds("exp")), now)
}

// formRequest returns a POST to an endpoint of the issuer's discovery document.
func formRequest(ctx context.Context, issuer *oidc.Provider, endpoint string, form url.Values) (*http.Request, error) {
	var metadata claims
	_ = issuer.Claims(&metadata) // it was parsed before
	address := metadata.text(endpoint)
	request, err := http.NewRequestWithContext(ctx, http.MethodPost, address, strings.NewReader(form.Encode()))
	if err != nil || checkURL(address) != nil {
		return nil, unavailable("the issuer has no %s with https", endpoint)
	}
	request.Header.Set("Content-Type", "application/x-www-form-urlencoded")
	return request, nil
}

func (p *provider) verifyJWT(ctx context.Context, issuer *oidc.Provider, token string, now time.Time) (
	Identity, error,
) {
	config := &oidc.Config{ClientID: cmp.Or(p.Audience, p.ClientID), Now: func() time.Time { return now }}
	verified, err := issuer.Verifier(config).Verify(ctx, token)
	if err != nil && strings.Contains(err.Error(), "signature: fetching keys") { // go-oidc has no type for this
		return Identity{}, unavailable("cannot get the issuer's keys: %s", excerpt(err, token))
	}
	if err != nil {
		return Identity{}, refused("the token is not a valid JWT of the issuer: %s", excerpt(err, token))
	}

	var payload json.RawMessage
	_ = verified.Claims(&payload) // an empty payload fails below
	c, err := parseClaims(payload)
	if err != nil {
		return Identity{}, refused("the token's claims are invalid: %w", err)
	}
	return p.issuerPolicy().identify(c, verified.Expiry, now)
}

// excerpt makes an error fit for a log. It may quote a response, and a broken server may echo the token in that.
func excerpt(err error, token string) string {
	const limit = 200
	text := err.Error()
	if token != "" {
		text = strings.NewReplacer(token, "[token]", url.QueryEscape(token), "[token]").Replace(text)
	}
	return strings.Join(strings.Fields(strings.ToValidUTF8(text[:min(len(text), limit)], "")), " ")
}
