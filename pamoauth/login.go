package pamoauth

import (
	"cmp"
	"context"
	"encoding/base64"
	"net/http"
	"net/url"
	"strings"
	"time"
	"unicode"

	"github.com/pgctl/pgctl/api/login"
	"github.com/pgctl/pgctl/internal/untrusted"
	"github.com/pgctl/pgctl/model"
)

// StartLogin begins a device login (RFC 8628) for the client at source. It fails with model.CodeRefused unless
// [Config.OffersLogin].
func (c *Checker) StartLogin(ctx context.Context, source string) (login.DeviceLogin, error) {
	reply, err := c.asClient(ctx, source, "device_authorization_endpoint", url.Values{
		"scope": {strings.Join(c.Config().Scopes, " ")},
	})
	if err != nil {
		return login.DeviceLogin{}, err
	}

	device := login.DeviceLogin{
		URL:      cmp.Or(reply.text("verification_uri_complete"), reply.text("verification_uri")),
		UserCode: reply.text("user_code"), DeviceCode: reply.text("device_code"),
		IntervalSeconds: cmp.Or(int(reply.seconds("interval").Seconds()), 5),
	}
	if problem := reply.text("error"); problem != "" {
		return login.DeviceLogin{}, model.Errorf(model.CodeRefused, "the identity provider refuses the login: %.60q",
			problem).WithHint("oidc.client_id must be a public client that may use the device grant and oidc.scopes")
	}

	// The link and the code are shown in terminals and web pages.
	link, _, _ := strings.Cut(device.URL, "#")
	if checkURL(link) != nil || device.DeviceCode == "" ||
		strings.ContainsFunc(device.URL+device.UserCode, unicode.IsControl) {
		return login.DeviceLogin{}, unavailable("the identity provider's device authorization is invalid")
	}
	return device, nil
}

// Grant exchanges a device code or a refresh token for a token that Identify accepts. A login that is still pending
// yields a Grant without a token. Grant fails with model.CodeInvalid unless exactly one of the two is given,
// model.CodeRefused unless [Config.OffersLogin], model.CodeUnauthorized if the login has expired or was denied, and
// model.CodeUnavailable if the provider gives no valid answer or a rate limit is reached.
func (c *Checker) Grant(ctx context.Context, source string, request login.GrantRequest) (login.Grant, error) {
	if (request.DeviceCode == "") == (request.RefreshToken == "") {
		return login.Grant{}, model.Invalid("deviceCode", "give either a device code or a refresh token")
	}

	form := url.Values{"grant_type": {"refresh_token"}, "refresh_token": {request.RefreshToken}}
	if request.DeviceCode != "" {
		form = url.Values{
			"grant_type": {"urn:ietf:params:oauth:grant-type:device_code"}, "device_code": {request.DeviceCode},
		}
	}

	now := time.Now()
	reply, err := c.asClient(ctx, source, "token_endpoint", form)
	if err != nil {
		return login.Grant{}, err
	}
	switch problem := reply.text("error"); {
	case problem == "authorization_pending" || problem == "slow_down":
		return login.Grant{SlowDown: problem == "slow_down"}, nil
	case problem != "":
		return login.Grant{}, refused("the login has expired or was denied: the identity provider reports %.60q", problem)
	}

	kind := "access_token"
	lifetime := cmp.Or(reply.seconds("expires_in"), time.Minute)
	if c.Config().usesIDTokens() { // expires_in is not about those
		kind = "id_token"
		lifetime = cmp.Or(lifetimeOf(reply.text("id_token")), time.Minute)
	}
	if request.RefreshToken != "" && reply.text(kind) == "" { // OpenID Connect Core 1.0, section 12.2, allows that
		return login.Grant{}, refused("the login has expired: the identity provider does not renew its %s", kind)
	}
	if !isBearerToken(reply.text(kind)) {
		return login.Grant{}, unavailable("the identity provider's response has no valid %s", kind)
	}

	return login.Grant{
		Token: reply.text(kind), Expires: now.Add(lifetime).UTC(),
		RefreshToken: cmp.Or(reply.text("refresh_token"), request.RefreshToken),
	}, nil
}

// lifetimeOf returns the time from iat to exp of a JWT, or 0 if that is unknown. It does not verify the token.
func lifetimeOf(jwt string) time.Duration {
	_, rest, _ := strings.Cut(jwt, ".")
	encoded, _, _ := strings.Cut(rest, ".")
	payload, _ := base64.RawURLEncoding.DecodeString(encoded) // parseClaims rejects what is incomplete
	c, err := parseClaims(payload)
	if err != nil || c.seconds("iat") == 0 {
		return 0
	}
	return max(c.seconds("exp")-c.seconds("iat"), 0)
}

// asClient posts form as the public client, to an endpoint of the discovery document. An OAuth2 error is a reply too.
func (c *Checker) asClient(ctx context.Context, source, endpoint string, form url.Values) (claims, error) {
	p, err := c.admit(ctx, source)
	if err != nil {
		return nil, err
	}
	defer func() {
		c.mu.Lock()
		defer c.mu.Unlock()
		c.requests--
	}()

	issuer, err := p.discover(ctx, time.Now())
	if err != nil {
		return nil, err
	}
	form.Set("client_id", p.ClientID)
	if p.Resource != "" {
		form.Set("resource", p.Resource)
	}
	request, err := formRequest(ctx, issuer, endpoint, form)
	if err != nil {
		return nil, err
	}

	response, err := p.http.Do(request)
	if err != nil {
		return nil, unavailable("no response from the identity provider: %s",
			excerpt(err, form.Get("refresh_token")+form.Get("device_code")))
	}
	defer response.Body.Close()

	body, _ := untrusted.ReadAll(response.Body, maxResponseSize) // a partial body is not valid JSON
	reply, err := parseClaims(body)
	status := response.StatusCode
	if err != nil || status >= http.StatusTooManyRequests || (status != http.StatusOK && reply.text("error") == "") {
		return nil, unavailable("unexpected response from the identity provider, with HTTP status %d", status)
	}
	return reply, nil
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
