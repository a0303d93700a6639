package api

import (
	"time"
)

// Kit is the response to GET /v1/kit.
type Kit struct {
	Meta
	Content []byte   `json:"content"` // kit.json, which holds keys and credentials in plain text
	Digests []string `json:"digests"` // for KitRequest

	Recorded bool `json:"recorded,omitempty"` // the kit that was written last has all of this
}

// KitRequest is the body of PUT /v1/kit, which records that a kit has been written.
type KitRequest struct {
	Digests []string `json:"digests"`
}

// InstallationStatus is the health of what belongs to no cluster: the Raft group, the hosts, and the means to recover
// from a total loss.
type InstallationStatus struct {
	Health       Level     `json:"health"`
	Snapshots    string    `json:"snapshots"`             // one phrase, with the age of the newest
	LastSnapshot time.Time `json:"lastSnapshot,omitzero"` // in the current repository
	KitWritten   time.Time `json:"kitWritten,omitzero"`   // when pgctl system kit last succeeded
	Problems     []Problem `json:"problems"`              // worst first
	Notes        []string  `json:"notes,omitempty"`       // advice that does not affect Health
	Partial      string    `json:"partial,omitempty"`     // see ClusterStatus
}
