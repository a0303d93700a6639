package model

import (
	"slices"
	"time"
)

// Role is the role of somebody who asks the REST API. Each may do what those before it may.
type Role string

// The roles. The table of routes says what each is needed for.
const (
	Viewer   Role = "viewer"   // reads
	Operator Role = "operator" // changes clusters
	Admin    Role = "admin"    // hosts, tokens, settings, passwords, snapshots
)

var roles = []Role{Viewer, Operator, Admin}

// Includes says whether a role may do what needs another one. One that is unknown may do nothing.
func (r Role) Includes(needed Role) bool {
	return slices.Contains(roles, r) && slices.Index(roles, r) >= slices.Index(roles, needed)
}

// Caller is who asks the REST API.
type Caller struct {
	Name string `json:"name"`
	Role Role   `json:"role"`
	Team string `json:"team,omitempty"` // sees and changes only clusters of this team; "": of all
}

// Token lets whoever has its text ask the REST API. Only a hash of the text is kept.
type Token struct {
	Caller
	Hash    []byte    `json:"hash"` // SHA-256 of the text, which is too random to be guessed from it
	Created time.Time `json:"created"`
	Expires time.Time `json:"expires"` // by the clock of the daemon that is asked
}

// AuditEntry is an entry of the audit log: what somebody asked of the REST API, and what became of it. It has no secrets.
type AuditEntry struct {
	Index   uint64    `json:"index"` // of the store when it was written; unique together with Seq
	Seq     int       `json:"seq"`
	At      time.Time `json:"at"`
	Caller  Caller    `json:"caller"`
	From    string    `json:"from"`    // the address that asked
	Host    string    `json:"host"`    // that was asked
	Request string    `json:"request"` // method and path
	Cluster string    `json:"cluster,omitempty"`
	Detail  string    `json:"detail,omitempty"`
	Outcome string    `json:"outcome"` // done; ordered, when others carry it out; or the code of the error
}
