// Package login defines the REST types with which people log in at the identity provider. The daemon relays the device
// authorization grant of RFC 8628, so that neither a browser nor a workstation needs to know the provider's details.
package login

import "time"

// PersonPrefix precedes a person's name in model.Caller. The names of API tokens cannot contain it.
const PersonPrefix = "oidc:"

// LoginMethods is the response to GET /v1/login.
type LoginMethods struct {
	OIDC bool `json:"oidc"` // people can log in at an identity provider
}

// DeviceLogin is the response to POST /v1/login/device.
type DeviceLogin struct {
	URL             string `json:"url"`             // where the person signs in
	UserCode        string `json:"userCode"`        // for the person to enter or compare there
	DeviceCode      string `json:"deviceCode"`      // secret
	IntervalSeconds int    `json:"intervalSeconds"` // time between polls
}

// GrantRequest is the body of POST /v1/login/token. Exactly one field is set.
type GrantRequest struct {
	DeviceCode   string `json:"deviceCode,omitempty"`
	RefreshToken string `json:"refreshToken,omitempty"`
}

// Grant is the response to POST /v1/login/token. Token is empty while the person has not signed in yet.
type Grant struct {
	Token        string    `json:"token,omitempty"`  // for the API and for PostgreSQL
	Expires      time.Time `json:"expires,omitzero"` // when to renew the token
	RefreshToken string    `json:"refreshToken,omitempty"`
	SlowDown     bool      `json:"slowDown,omitempty"` // add 5 seconds to the interval
}
