package model

import (
	"slices"
	"time"
)

// Right is the role of somebody who asks the REST API. Each may do what those before it may.
type Right string

// The roles. The table of routes says what each is needed for.
const (
	Viewer   Right = "viewer"   // reads
	Operator Right = "operator" // changes clusters
	Admin    Right = "admin"    // hosts, tokens, settings, passwords, snapshots
)

var rights = []Right{Viewer, Operator, Admin}

// Includes says whether a role may do what needs another one. One that is unknown may do nothing.
func (r Right) Includes(needed Right) bool {
	return slices.Contains(rights, r) && slices.Index(rights, r) >= slices.Index(rights, needed)
}

// Caller is who asks the REST API.
type Caller struct {
	Name string `json:"name"`
	Role Right  `json:"role"`
	Team string `json:"team,omitempty"` // sees and changes only clusters of this team; "": of all
}

// Token lets whoever has its text ask the REST API. Only a hash of the text is kept.
type Token struct {
	Caller
	Hash    []byte    `json:"hash"` // SHA-256 of the text, which is too random to be guessed from it
	Created time.Time `json:"created"`
	Expires time.Time `json:"expires"` // by the clock of the daemon that is asked
}

// Deed is an entry of the audit log: what somebody asked of the REST API, and what became of it. It has no secrets.
type Deed struct {
	Index   uint64    `json:"index"` // of the store when it was written; unique together with Seq
	Seq     int       `json:"seq"`
	At      time.Time `json:"at"`
	Who     Caller    `json:"who"`
	From    string    `json:"from"` // the address that asked
	Host    string    `json:"host"` // that was asked
	Did     string    `json:"did"`  // method and path
	Cluster string    `json:"cluster,omitempty"`
	Detail  string    `json:"detail,omitempty"`
	Outcome string    `json:"outcome"` // done; ordered, when others carry it out; or the code of the error
}
