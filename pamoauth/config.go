// Package pamoauth checks the OAuth2 tokens that people present to PostgreSQL and to the REST API.
//
// PostgreSQL passes a login's password to the PAM module in package module, which sends it to the daemon's [Server].
// The [Checker] then asks the identity provider. Its errors have model.CodeUnauthorized if the token is refused and
// model.CodeUnavailable if it could not be checked. Both fail the login, and neither contains the token.
package pamoauth

import (
	"cmp"
	"crypto/x509"
	"errors"
	"fmt"
	"net/netip"
	"net/url"
	"strings"

	"github.com/pgctl/pgctl/api/login"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/model/settings"
)

// Keys of the secrets that Config.IntrospectionSecret and Config.ClientSecret name.
const (
	ClientIDKey     = "client_id"
	ClientSecretKey = "client_secret"
)

var (
	tokenInfoKey = settings.Key[string]{
		Name: "pam_configuration",
		Doc: "Token-info endpoint, if there is no oidc.issuer: URL CLAIM [CLAIM=VALUE...]. The token is " +
			"appended to the URL, and the response must have expires_in",
		Check: optional(func(text string) error {
			_, _, err := parseTokenInfo(text)
			return err
		}),
	}
	issuerKey = settings.Key[string]{
		Name: "oidc.issuer", Check: optional(checkURL),
		Doc: "URL of the identity provider, exactly as in its discovery document",
	}
	clientIDKey = settings.Key[string]{
		Name: "oidc.client_id",
		Doc:  "Client that people log in with. Without oidc.audience, tokens must be issued for it",
	}
	clientSecretKey = settings.Key[string]{
		Name: "oidc.client_secret_name",
		Doc:  "Secret with the client_secret of oidc.client_id, if the provider demands one",
	}
	flowKey = settings.Key[string]{
		Name: "oidc.flow", Default: string(login.DeviceFlow),
		Check: func(text string) error { return login.Flow(text).Check() },
		Doc:   "How people log in: device, with a code to confirm, or code, with a redirect of the browser",
	}
	audienceKey = settings.Key[string]{
		Name: "oidc.audience",
		Doc:  "Accept access tokens whose aud contains this",
	}
	usernameClaimKey = settings.Key[string]{
		Name: "oidc.username_claim",
		Doc:  "Claim that must equal the name of the role; sub if unset. email also requires email_verified",
	}
	requiredClaimsKey = settings.Key[map[string]string]{
		Name: "oidc.required_claims",
		Doc:  "Claims that must have these string values",
	}
	introspectionKey = settings.Key[string]{
		Name: "oidc.introspection_secret_name",
		Doc:  "Secret with client_id and client_secret, to check tokens by introspection (RFC 7662)",
	}
	resourceKey = settings.Key[string]{
		Name: "oidc.resource",
		Doc:  "Resource to request (RFC 8707), if the provider needs it to set the audience",
	}
	scopesKey = settings.Key[[]string]{
		Name: "oidc.scopes", Default: []string{"openid", "profile", "email", "offline_access"},
		Doc: "Scopes to request",
	}
	caKey = settings.Key[string]{
		Name: "oidc.ca",
		Doc:  "PEM certificates to trust for the provider, in place of those of the system",
		Check: optional(func(text string) error {
			if !x509.NewCertPool().AppendCertsFromPEM([]byte(text)) || strings.Contains(text, "PRIVATE KEY") {
				return errors.New("must be PEM certificates, without a private key")
			}
			return nil
		}),
	}
)

// Settings returns the installation settings that make up a Config.
func Settings() []settings.Declaration {
	return []settings.Declaration{
		tokenInfoKey, issuerKey, clientIDKey, audienceKey, usernameClaimKey, requiredClaimsKey, introspectionKey, caKey,
		resourceKey, scopesKey, clientSecretKey, flowKey,
	}
}

func optional(check func(string) error) func(string) error {
	return func(text string) error {
		if text == "" {
			return nil
		}
		return check(text)
	}
}

// Config selects how tokens are checked: by introspection if there is an Issuer and an IntrospectionSecret, as JWTs if
// there is only an Issuer, and otherwise at the TokenInfo endpoint.
type Config struct {
	TokenInfo string // "URLPREFIX CLAIM [CLAIM=VALUE...]", the arguments of Zalando's pam_oauth2

	Issuer              string // URL for OpenID Connect discovery
	ClientID            string // the client with which people log in
	Audience            string // what a token's aud must contain; by default ClientID
	UsernameClaim       string // by default "sub"
	RequiredClaims      map[string]string
	IntrospectionSecret string // name of a secret of the installation

	Flow         login.Flow // what clients use unless the person chooses
	ClientSecret string     // name of a secret of the installation; empty for a public client
	Scopes       []string   // requested when a person logs in
	Resource     string     // likewise; see RFC 8707

	CA string // PEM certificates that replace the system's roots
}

// ConfigFrom returns the configuration in the installation's settings.
func ConfigFrom(lookup settings.Lookup) Config {
	return Config{
		TokenInfo:           tokenInfoKey.Get(lookup),
		Issuer:              issuerKey.Get(lookup),
		ClientID:            clientIDKey.Get(lookup),
		Audience:            audienceKey.Get(lookup),
		UsernameClaim:       usernameClaimKey.Get(lookup),
		RequiredClaims:      requiredClaimsKey.Get(lookup),
		IntrospectionSecret: introspectionKey.Get(lookup),
		CA:                  caKey.Get(lookup),
		Flow:                login.Flow(flowKey.Get(lookup)),
		ClientSecret:        clientSecretKey.Get(lookup),
		Scopes:              scopesKey.Get(lookup),
		Resource:            resourceKey.Get(lookup),
	}
}

// Enabled reports whether an identity provider is configured.
func (c Config) Enabled() bool { return c.Issuer != "" || c.TokenInfo != "" }

// OffersLogin reports whether people can get tokens through pgctl and use them for its API.
func (c Config) OffersLogin() bool { return c.Issuer != "" && c.ClientID != "" }

// usesIDTokens reports whether clients must present their ID token instead of their access token. Only an ID token
// is sure to be a JWT with the client as its audience.
func (c Config) usesIDTokens() bool { return c.Audience == "" && c.IntrospectionSecret == "" }

func (c Config) issuerPolicy() policy {
	return policy{usernameClaim: cmp.Or(c.UsernameClaim, "sub"), required: c.RequiredClaims}
}

// parseTokenInfo parses the setting pam_configuration. Unlike pam_oauth2, it refuses an argument without "=", so that
// a typing mistake cannot remove a check.
func parseTokenInfo(text string) (prefix string, p policy, err error) {
	words := strings.Fields(text)
	if len(words) < 2 || strings.Contains(words[1], "=") {
		return "", p, errors.New("must be a URL, the claim with the user name, and any number of CLAIM=VALUE")
	}
	if err := checkURL(words[0]); err != nil {
		return "", p, err
	}
	if u, _ := url.Parse(words[0]); u.Path == "" && u.RawQuery == "" {
		return "", p, errors.New("the URL needs a path or query, because the token is appended to it")
	}

	p = policy{usernameClaim: words[1], required: map[string]string{}}
	for _, word := range words[2:] {
		claim, value, ok := strings.Cut(word, "=")
		if !ok || claim == "" {
			return "", p, fmt.Errorf("%.60q is not CLAIM=VALUE", word)
		}
		if _, repeated := p.required[claim]; repeated {
			return "", p, fmt.Errorf("claim %.60q is given twice", claim)
		}
		p.required[claim] = value
	}
	return words[0], p, nil
}

// checkURL verifies that a token may be sent to a URL.
func checkURL(text string) error {
	u, err := url.Parse(text)
	if err != nil || u.Hostname() == "" || u.User != nil || strings.Contains(text, "#") {
		return errors.New("must be a URL without credentials or a fragment")
	}
	address, _ := netip.ParseAddr(u.Hostname())
	if u.Scheme != "https" && (u.Scheme != "http" || !address.IsLoopback()) {
		return errors.New("the URL must use https, unless its host is a loopback address")
	}
	return nil
}

func refused(format string, args ...any) *model.Error {
	return model.Errorf(model.CodeUnauthorized, format, args...)
}

func unavailable(format string, args ...any) *model.Error {
	return model.Errorf(model.CodeUnavailable, format, args...)
}
