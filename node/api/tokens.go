package api

import (
	"time"

	"github.com/pgctl/pgctl/node/model"
)

// Tokens is the answer to GET /v1/tokens.
type Tokens struct {
	Meta
	Tokens []TokenEntry `json:"tokens"` // sorted by name
}

// TokenEntry is a token without its text, which nobody knows any more.
type TokenEntry struct {
	model.Caller
	Created time.Time `json:"created"`
	Expires time.Time `json:"expires"`
}

// TokenWish is the body of POST /v1/tokens.
type TokenWish struct {
	model.Caller
	Expires string `json:"expires,omitempty"` // how long it is valid, such as 720h or 30d; 90d by default
}

// NewToken is the answer to that: the only time that the text is shown.
type NewToken struct {
	Meta
	model.Caller
	Expires time.Time `json:"expires"`
	Text    string    `json:"text"`
}

// Audit is the answer to GET /v1/audit.
type Audit struct {
	Meta
	AuditEntries []model.AuditEntry `json:"entries"` // the newest, oldest first
}

// CA is the answer to GET /v1/authority: what the servers renew hosts' certificates with.
type CA struct {
	Meta
	Certificate string `json:"certificate"` // PEM
}

// CAKey is the body of PUT /v1/authority.
type CAKey struct {
	Certificate string `json:"certificate"` // PEM; signed by the installation's authority
	Key         string `json:"key"`         // PEM; kept encrypted
}

// Replaced is the body of POST /v1/hosts/{name}/replaced.
type Replaced struct {
	Fingerprint string `json:"fingerprint"` // SHA-256 of the new machine's certificate, hexadecimal
}
