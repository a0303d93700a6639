package api

import (
	"time"

	"github.com/pgctl/pgctl/model"
)

// Tokens is the response to GET /v1/tokens.
type Tokens struct {
	Meta
	Tokens []TokenEntry `json:"tokens"` // sorted by name
}

// TokenEntry describes a token. Its secret text is not stored.
type TokenEntry struct {
	model.Caller
	Created time.Time `json:"created"`
	Expires time.Time `json:"expires"`
	Creator string    `json:"creator,omitempty"` // name of the caller
}

// TokenRequest is the body of POST /v1/tokens.
type TokenRequest struct {
	model.Caller
	Expires string `json:"expires,omitempty"` // validity, such as 720h or 30d; default 90d
}

// NewToken is the response to POST /v1/tokens, the only one that contains the token's text.
type NewToken struct {
	Meta
	model.Caller
	Expires time.Time `json:"expires"`
	Text    string    `json:"text"` // empty in a dry run
}

// AuditLog is the response to GET /v1/audit.
type AuditLog struct {
	Meta
	Entries []model.AuditEntry `json:"entries"`           // most recent entries, oldest first
	Omitted int                `json:"omitted,omitempty"` // earlier entries that the limit has left out
}

// CA is the response to GET /v1/ca: the intermediate CA that signs host certificates.
type CA struct {
	Meta
	Certificate string `json:"certificate"` // PEM
}

// CAKey is the body of PUT /v1/ca.
type CAKey struct {
	Certificate string `json:"certificate"` // PEM; signed by the root CA
	Key         string `json:"key"`         // PEM; stored encrypted
}

// ReplaceHostRequest is the body of POST /v1/hosts/{name}/replaced.
type ReplaceHostRequest struct {
	Fingerprint string `json:"fingerprint"` // SHA-256 of the new machine's certificate, hexadecimal
}
