package api

// KeyName names one of the keys of an installation.
type KeyName string

// The keys that can be rotated.
const (
	KeySecret KeyName = "secret" // encrypts the passwords and secrets in the store
	KeyCA     KeyName = "ca"     // of the intermediate CA, which signs the certificates of hosts and of PostgreSQL
	KeyGossip KeyName = "gossip" // encrypts gossip and heartbeats
)

// KeyNames lists the keys that can be rotated.
var KeyNames = []KeyName{KeySecret, KeyCA, KeyGossip}

// Keys is the response to GET /v1/keys.
type Keys struct {
	Meta
	Keys []Key `json:"keys"`
}

// Key is the state of a key. It contains nothing secret.
type Key struct {
	Name KeyName `json:"name"`
	ID   string  `json:"id,omitempty"` // a public key, a fingerprint or a number; changes with each rotation
	// Pending says what remains of the last rotation, and is empty once it is complete.
	Pending string `json:"pending,omitempty"`
	// Behind lists the hosts that still use an earlier key. One that is down catches up when it returns.
	Behind []string `json:"behind,omitempty"`
}
