package model

import (
	"fmt"
	"reflect"
	"strings"
	"time"
)

// Branch describes archived WAL that leaves the history of a cluster's primary. A copy of the cluster has written it,
// or the cluster itself before its hosts were reverted to snapshots. The files do not tell which.
type Branch struct {
	Fork Position `json:"fork"` // the last position that both histories are known to share
	// End is the end of its last record. It is Fork if it has no readable one, but on the branch's timeline.
	End Position `json:"end"`
	// Commits counts the commit records after Fork. Of a long branch, only the beginning is counted.
	Commits    int       `json:"commits"`
	LastCommit time.Time `json:"lastCommit,omitzero"`
	Backups    []string  `json:"backups,omitempty"` // IDs of the base backups that were taken on it
}

// String returns text such as "timeline 3 from 2@0/3000060 to 0/5000000, with 12 commits up to 2026-12-25T01:00:00Z".
func (b Branch) String() string {
	text := fmt.Sprintf("timeline %d from %s to %s", b.End.Timeline, b.Fork, b.End.LSN)
	if b.LastCommit.IsZero() {
		text += ", without commits"
	} else {
		text += ", with commits up to " + b.LastCommit.UTC().Format(time.RFC3339)
	}

	if n := len(b.Backups); n > 0 {
		text += " and backup " + b.Backups[n-1]
	}
	return text
}

// TrustedWAL is the part of an archive that belongs to the primary's history. The zero value trusts all of it.
type TrustedWAL struct {
	// History ends with the last timeline that can be followed, and the LSN from which its segments are foreign. If none
	// is, that LSN is the highest possible one.
	History     TimelineHistory `json:"history,omitempty"`
	SegmentSize int64           `json:"segmentSize,omitempty"` // in bytes
}

// ForeignWAL is what a second writer has left in a series; see Branch.
type ForeignWAL struct {
	Branches []Branch   `json:"branches"` // the highest timeline first; not empty
	Trusted  TrustedWAL `json:"trusted"`
	// Accepted is true if a failover with accepted data loss has abandoned all of it. It is then set aside unasked.
	Accepted bool `json:"accepted,omitempty"`
	// Digest changes with the names of the files and with the primary's history.
	Digest string `json:"digest"`
}

// Equal reports whether f and other, which may be nil, are the same.
func (f *ForeignWAL) Equal(other *ForeignWAL) bool { return reflect.DeepEqual(f, other) }

// String describes all branches.
func (f *ForeignWAL) String() string {
	var all []string
	for _, b := range f.Branches {
		all = append(all, b.String())
	}
	return strings.Join(all, "; ")
}

// Trust returns f.Trusted, or the zero value if f is nil.
func (f *ForeignWAL) Trust() TrustedWAL {
	if f == nil {
		return TrustedWAL{}
	}
	return f.Trusted
}

// Without returns those of the backups that are on no branch of f, which may be nil.
func (f *ForeignWAL) Without(backups []BaseBackup) []BaseBackup {
	if f == nil {
		return backups
	}

	foreign := map[string]bool{}
	for _, branch := range f.Branches {
		for _, id := range branch.Backups {
			foreign[id] = true
		}
	}

	var own []BaseBackup
	for _, b := range backups {
		if !foreign[b.ID] {
			own = append(own, b)
		}
	}
	return own
}

// SetAsideRequest asks the primary's host to move the ForeignWAL of a series into series of its own.
type SetAsideRequest struct {
	ID    string    `json:"id"` // random; part of the UIDs of those series
	At    time.Time `json:"at"`
	Error string    `json:"error,omitempty"` // why the last attempt has failed
}

// branchInfix joins the UID of a series and the name of a branch that was set aside from it.
const branchInfix = "-aside-"

// BranchUID returns the UID of a branch that was set aside from the series with the given UID.
func BranchUID(uid, branch string) string { return uid + branchInfix + branch }

// CutBranchUID is the inverse of BranchUID. For any other UID, it returns that and "".
func CutBranchUID(uid string) (series, branch string) {
	series, branch, _ = strings.Cut(uid, branchInfix)
	return series, branch
}

// ForeignWAL returns what a second writer has left in the first of c's repositories that has any, or nil.
func (c *Cluster) ForeignWAL() *ForeignWAL {
	for _, r := range c.Repositories() {
		if r.State.Foreign != nil {
			return r.State.Foreign
		}
	}
	return nil
}
