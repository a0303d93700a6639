package model

import "time"

// SnapshotState is what the Raft leader has recorded about its snapshots of the installation.
type SnapshotState struct {
	Repository Repository `json:"repository"`      // which the other fields are about
	Saved      time.Time  `json:"saved,omitzero"`  // of the newest snapshot
	Error      string     `json:"error,omitempty"` // why the last attempt has failed
	// Reasons are those of the error.
	Reasons []ErrorReason `json:"reasons,omitempty"`

	// Keys has the age recipients of the snapshots that may still be kept, each with the time of its newest one.
	Keys map[string]time.Time `json:"keys,omitempty"`
}

// KitState describes the last file that `pgctl system kit` wrote.
type KitState struct {
	Written time.Time `json:"written,omitzero"`
	Digests []string  `json:"digests,omitempty"` // one for each item in it

	// The Raft leader keeps these up to date.
	Lacks    []string `json:"lacks,omitempty"`    // descriptions of the items that are new or have changed
	Unusable bool     `json:"unusable,omitempty"` // it lacks something that the newest snapshot needs
}
