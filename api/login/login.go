// Package login defines the REST types with which people log in at the identity provider. The daemon relays the
// requests, so that neither a browser nor a workstation needs to know the provider's details.
package login

import (
	"errors"
	"time"
)

// PersonPrefix precedes a person's name in model.Caller. The names of API tokens cannot contain it.
const PersonPrefix = "oidc:"

// Flow is an OAuth2 grant with which a person logs in.
type Flow string

// The flows.
const (
	DeviceFlow Flow = "device" // RFC 8628: the person confirms a code, in a browser on any machine
	CodeFlow   Flow = "code"   // authorization code with PKCE: the provider redirects the browser to the client
)

// Check returns an error unless f is one of the flows.
func (f Flow) Check() error {
	if f != DeviceFlow && f != CodeFlow {
		return errors.New("must be device or code")
	}
	return nil
}

// LoginMethods is the response to GET /v1/login.
type LoginMethods struct {
	OIDC bool `json:"oidc"`           // people can log in at an identity provider
	Flow Flow `json:"flow,omitempty"` // how, unless they choose
}

// DeviceLogin is the response to POST /v1/login/device.
type DeviceLogin struct {
	URL             string `json:"url"`             // where the person signs in
	UserCode        string `json:"userCode"`        // for the person to enter or compare there
	DeviceCode      string `json:"deviceCode"`      // secret
	IntervalSeconds int    `json:"intervalSeconds"` // time between polls
}

// CodeLoginRequest is the body of POST /v1/login/code.
type CodeLoginRequest struct {
	RedirectURI string `json:"redirectURI"` // as registered at the provider
}

// CodeLogin is the response to POST /v1/login/code.
type CodeLogin struct {
	URL      string `json:"url"`      // where the person signs in
	State    string `json:"state"`    // a redirect without it belongs to another login
	Verifier string `json:"verifier"` // secret
}

// GrantRequest is the body of POST /v1/login/token. It has exactly one of Code, DeviceCode and RefreshToken.
type GrantRequest struct {
	Code         string `json:"code,omitempty"` // from the redirect; needs Verifier and RedirectURI
	Verifier     string `json:"verifier,omitempty"`
	RedirectURI  string `json:"redirectURI,omitempty"`
	DeviceCode   string `json:"deviceCode,omitempty"`
	RefreshToken string `json:"refreshToken,omitempty"`
}

// Grant is the response to POST /v1/login/token. Token is empty while the person has not signed in yet.
type Grant struct {
	Token            string    `json:"token,omitempty"`            // for the API and for PostgreSQL
	Expires          time.Time `json:"expires,omitzero"`           // when to renew the token
	ExpiresInSeconds int       `json:"expiresInSeconds,omitempty"` // the same, for a client whose clock differs
	RefreshToken     string    `json:"refreshToken,omitempty"`
	SlowDown         bool      `json:"slowDown,omitempty"` // add 5 seconds to the interval
}
