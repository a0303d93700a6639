package model

import "time"

// StoreRevert records that a host had seen changes which the Raft servers no longer have, because a majority of them
// went back in time.
type StoreRevert struct {
	Host  string    `json:"host"`
	At    time.Time `json:"at"`    // when it was recorded
	Index uint64    `json:"index"` // store index at which it was recorded

	// Path is the file on Host that has the state with those changes. It is empty if the host had no copy of the state.
	Path string `json:"path,omitempty"`
	// Partial is set if the host was no server. Its copy has no secrets, and nobody has verified Changes.
	Partial bool `json:"partial,omitempty"`

	// Changes describes what was lost, such as "cluster orders was created", with revocations first. It has no secrets.
	Changes []string `json:"changes,omitempty"`
	// Omitted is the number of further changes.
	Omitted int `json:"omitted,omitempty"`
}
