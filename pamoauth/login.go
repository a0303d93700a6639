package pamoauth

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/base64"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"time"
	"unicode"

	"golang.org/x/oauth2"

	"github.com/pgctl/pgctl/api/login"
	"github.com/pgctl/pgctl/model"
)

// StartDeviceLogin begins a device login (RFC 8628) for the client at source. It fails with model.CodeRefused unless
// [Config.OffersLogin], or if the provider refuses.
func (c *Checker) StartDeviceLogin(ctx context.Context, source string) (login.DeviceLogin, error) {
	client, err := c.loginClient(ctx, source)
	if err != nil {
		return login.DeviceLogin{}, err
	}
	defer c.endRequest()

	if client.Endpoint.DeviceAuthURL == "" {
		return login.DeviceLogin{}, model.Errorf(model.CodeRefused, "the identity provider has no device flow").
			WithHint("an admin can set oidc.flow to code")
	}
	options := client.options()
	if client.ClientSecret != "" {
		options = append(options, oauth2.SetAuthURLParam("client_secret", client.ClientSecret))
	}
	reply, err := client.DeviceAuth(client.context(ctx), options...)
	if refusal := refusalIn(err); refusal != nil {
		return login.DeviceLogin{}, client.misconfigured(refusal, "")
	}
	if err != nil {
		return login.DeviceLogin{}, noValidResponse(err)
	}

	device := login.DeviceLogin{
		URL:             cmp.Or(reply.VerificationURIComplete, reply.VerificationURI),
		UserCode:        reply.UserCode,
		DeviceCode:      reply.DeviceCode,
		IntervalSeconds: cmp.Or(int(max(reply.Interval, 0)), 5),
	}
	if !isSafeLink(device.URL) || device.DeviceCode == "" || strings.ContainsFunc(device.UserCode, unicode.IsControl) {
		return login.DeviceLogin{}, unavailable("the identity provider's device authorization is invalid")
	}
	return device, nil
}

// StartCodeLogin begins a login with an authorization code and PKCE (RFC 7636). The daemon remembers nothing of it.
// It fails with model.CodeInvalid for a redirect that could expose the code, and with model.CodeRefused unless
// [Config.OffersLogin].
func (c *Checker) StartCodeLogin(ctx context.Context, source, redirectURI string) (login.CodeLogin, error) {
	if err := checkURL(redirectURI); err != nil {
		return login.CodeLogin{}, model.Invalid("redirectURI", "%w", err)
	}
	client, err := c.loginClient(ctx, source)
	if err != nil {
		return login.CodeLogin{}, err
	}
	defer c.endRequest()

	client.RedirectURL = redirectURI
	started := login.CodeLogin{State: rand.Text(), Verifier: oauth2.GenerateVerifier()}
	options := append(client.options(), oauth2.S256ChallengeOption(started.Verifier))
	started.URL = client.AuthCodeURL(started.State, options...)
	if !isSafeLink(started.URL) {
		return login.CodeLogin{}, unavailable("the issuer has no authorization_endpoint with https")
	}
	return started, nil
}

// isSafeLink reports whether a link of the provider may be shown in terminals and web pages.
func isSafeLink(link string) bool {
	withoutFragment, _, _ := strings.Cut(link, "#")
	return checkURL(withoutFragment) == nil && !strings.ContainsFunc(link, unicode.IsControl)
}

// Grant exchanges an authorization code, a device code or a refresh token for a token that Identify accepts. A login
// that is still pending yields a Grant without a token. Grant fails with model.CodeInvalid unless exactly one of the
// three is given, model.CodeRefused unless [Config.OffersLogin] and the provider accepts the client,
// model.CodeUnauthorized if the login has expired or was denied, and model.CodeUnavailable if the provider gives no
// valid answer or a rate limit is reached.
func (c *Checker) Grant(ctx context.Context, source string, request login.GrantRequest) (login.Grant, error) {
	options, err := grantOptions(request)
	if err != nil {
		return login.Grant{}, err
	}
	client, err := c.loginClient(ctx, source)
	if err != nil {
		return login.Grant{}, err
	}
	defer c.endRequest()

	// The library's own calls for the other two grants wait between polls, or cannot send a resource.
	reply, err := client.Exchange(client.context(ctx), request.Code, append(options, client.options()...)...)
	refusal := refusalIn(err)
	secret := request.Code + request.DeviceCode + request.RefreshToken
	switch {
	case err == nil:
		return client.grantOf(reply, request, time.Now())
	case refusal == nil:
		return login.Grant{}, noValidResponse(err)
	case refusal.ErrorCode == "authorization_pending" || refusal.ErrorCode == "slow_down":
		return login.Grant{SlowDown: refusal.ErrorCode == "slow_down"}, nil
	case refusal.ErrorCode == invalidClient:
		return login.Grant{}, client.misconfigured(refusal, secret)
	default:
		return login.Grant{}, refused("the login has expired or was denied: the identity provider reports %s",
			client.describe(refusal, secret))
	}
}

// grantOptions returns the parameters of the token request that depend on the kind of grant.
func grantOptions(request login.GrantRequest) ([]oauth2.AuthCodeOption, error) {
	set := oauth2.SetAuthURLParam
	hasCode := request.Code != ""
	hasDeviceCode := request.DeviceCode != ""
	hasRefreshToken := request.RefreshToken != ""
	switch {
	case hasCode && !hasDeviceCode && !hasRefreshToken:
		if request.Verifier == "" || request.RedirectURI == "" {
			return nil, model.Invalid("code", "needs the verifier and the redirectURI of its login")
		}
		return []oauth2.AuthCodeOption{
			oauth2.VerifierOption(request.Verifier), set("redirect_uri", request.RedirectURI),
		}, nil
	case hasDeviceCode && !hasCode && !hasRefreshToken:
		return []oauth2.AuthCodeOption{
			set("grant_type", "urn:ietf:params:oauth:grant-type:device_code"), set("device_code", request.DeviceCode),
		}, nil
	case hasRefreshToken && !hasCode && !hasDeviceCode:
		return []oauth2.AuthCodeOption{set("grant_type", "refresh_token"), set("refresh_token", request.RefreshToken)}, nil
	default:
		return nil, model.Invalid("deviceCode", "give either a code, a device code or a refresh token")
	}
}

// loginClient is the OAuth2 client with which people log in.
type loginClient struct {
	oauth2.Config
	provider *provider
}

// loginClient admits a request to the provider. Unless it fails, the caller must call endRequest.
func (c *Checker) loginClient(ctx context.Context, source string) (*loginClient, error) {
	p, err := c.admit(ctx, source)
	if err != nil {
		return nil, err
	}
	issuer, err := p.discover(ctx, time.Now())
	if err != nil {
		c.endRequest()
		return nil, err
	}

	client := &loginClient{oauth2.Config{ClientID: p.ClientID, Scopes: p.Scopes, Endpoint: issuer.Endpoint()}, p}
	client.Endpoint.AuthStyle = oauth2.AuthStyleInParams // probing for the style would send a refresh token twice
	if p.ClientSecret != "" {
		secret, err := c.Secret(ctx, p.ClientSecret, ClientSecretKey)
		if err != nil {
			c.endRequest()
			return nil, unavailable("%s: %w", clientSecretKey.Name, err)
		}
		client.ClientSecret = strings.TrimSpace(secret) // a file ends with a newline
	}
	return client, nil
}

func (c *Checker) admit(ctx context.Context, source string) (*provider, error) {
	wanted, err := c.configured(ctx)
	if err != nil {
		return nil, err
	}
	if !wanted.OffersLogin() {
		return nil, model.Errorf(model.CodeRefused, "this installation has no identity provider").
			WithHint("an admin can set oidc.issuer and oidc.client_id")
	}

	c.mu.Lock()
	defer c.mu.Unlock()
	c.useLocked(wanted)
	return c.provider, c.admitLocked(source, time.Now())
}

func (c *Checker) endRequest() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.requests--
}

// context makes x/oauth2 use the guarded HTTP client.
func (l *loginClient) context(ctx context.Context) context.Context {
	return context.WithValue(ctx, oauth2.HTTPClient, l.provider.http)
}

// options returns the parameters that every request has.
func (l *loginClient) options() []oauth2.AuthCodeOption {
	if l.provider.Resource == "" {
		return nil
	}
	return []oauth2.AuthCodeOption{oauth2.SetAuthURLParam("resource", l.provider.Resource)}
}

// grantOf picks the token that Identify accepts from the provider's reply.
func (l *loginClient) grantOf(reply *oauth2.Token, request login.GrantRequest, now time.Time) (login.Grant, error) {
	kind := "access_token"
	token := reply.AccessToken
	expires := reply.Expiry
	if l.provider.usesIDTokens() {
		kind = "id_token"
		expires = time.Time{} // expires_in is not about those
		token, _ = reply.Extra(kind).(string)
	}
	if request.RefreshToken != "" && token == "" { // OpenID Connect Core 1.0, section 12.2, allows that
		return login.Grant{}, refused("the login has expired: the identity provider does not renew its %s", kind)
	}
	if !isBearerToken(token) {
		return login.Grant{}, unavailable("the identity provider's response has no valid %s", kind)
	}

	expires = cmp.Or(expiryOf(token), expires, now.Add(time.Minute))
	return login.Grant{
		Token:            token,
		Expires:          expires.UTC(),
		ExpiresInSeconds: int(expires.Sub(now).Seconds()),
		RefreshToken:     reply.RefreshToken,
	}, nil
}

// expiryOf returns the exp of a JWT, or the zero time if that is unknown. It does not verify the token.
func expiryOf(jwt string) time.Time {
	_, rest, _ := strings.Cut(jwt, ".")
	encoded, _, _ := strings.Cut(rest, ".")
	payload, _ := base64.RawURLEncoding.DecodeString(encoded) // parseClaims rejects what is incomplete
	c, err := parseClaims(payload)
	if err != nil || c.seconds("exp") == 0 {
		return time.Time{}
	}
	return time.Unix(0, 0).Add(c.seconds("exp"))
}

// refusalIn returns the provider's verdict on a request, or nil if err is something else, such as an overload.
func refusalIn(err error) *oauth2.RetrieveError {
	reply, ok := errors.AsType[*oauth2.RetrieveError](err)
	if !ok || reply.ErrorCode == "" || reply.Response.StatusCode >= http.StatusTooManyRequests {
		return nil
	}
	return reply
}

// invalidClient is the error of RFC 6749 for an unknown client or a wrong secret.
const invalidClient = "invalid_client"

// misconfigured returns CodeRefused for a refusal that concerns pgctl's settings, and not the person.
func (l *loginClient) misconfigured(refusal *oauth2.RetrieveError, secret string) error {
	hint := "oidc.client_id must be allowed the device grant and oidc.scopes; or set oidc.flow to code"
	if refusal.ErrorCode == invalidClient {
		hint = "an admin must check oidc.client_id, and the secret in oidc.client_secret_name"
	}
	return model.Errorf(model.CodeRefused, "the identity provider refuses pgctl: %s", l.describe(refusal, secret)).
		WithHint("%s", hint)
}

// describe quotes a refusal without the secrets of its request, which a provider may echo to an anonymous caller.
func (l *loginClient) describe(refusal *oauth2.RetrieveError, secret string) string {
	text := strings.TrimSuffix(refusal.ErrorCode+": "+refusal.ErrorDescription, ": ")
	if l.ClientSecret != "" {
		text = strings.ReplaceAll(text, l.ClientSecret, "[secret]")
	}
	return fmt.Sprintf("%q", excerpt(errors.New(text), secret))
}

// noValidResponse leaves the response's body out, for the same reason.
func noValidResponse(err error) error {
	if reply, ok := errors.AsType[*oauth2.RetrieveError](err); ok {
		return unavailable("unexpected response from the identity provider, with HTTP status %d",
			reply.Response.StatusCode)
	}
	return unavailable("no valid response from the identity provider: %s", excerpt(err, ""))
}
