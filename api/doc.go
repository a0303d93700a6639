// Package api defines the request and response bodies of the pgctl REST API. Package server has the handlers and the
// OpenAPI document; package client has the Go client.
//
// Bodies are JSON. Fields ending in Ms are milliseconds, LSNs use PostgreSQL's notation ("16/B374D848"), and
// timestamps are RFC 3339.
package api

// Prefix is the path prefix of this API version.
const Prefix = "/v1"

// Headers of every successful response.
const (
	HeaderIndex = "Pgctl-Index"  // see Meta.Index
	HeaderAge   = "Pgctl-Age-Ms" // see Meta.AgeMs
)

// HeaderNoQuorum is in every response of a daemon that has lost contact with the majority of the Raft servers. Its
// value is a sentence for people.
const HeaderNoQuorum = "Pgctl-No-Quorum"

// HeaderTokenExpiry is in the responses to a token that will soon expire. Its value is a sentence for people.
const HeaderTokenExpiry = "Pgctl-Token-Expiry"

// Meta identifies the state that a response was built from. Response bodies embed it.
type Meta struct {
	Index uint64 `json:"index"` // pass as ?index= to wait for a newer state
	AgeMs int64  `json:"ageMs"` // time since the state was known to be current; 0 for consistent reads
}

// SelectorParam is the query parameter with which a list is narrowed to some clusters; see package selector.
const SelectorParam = "selector"

// HeaderSelected is in the response to a request with SelectorParam. Its value is the number of clusters that match.
const HeaderSelected = "Pgctl-Selected"
