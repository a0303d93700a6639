package model

import (
	"slices"
	"time"
)

// GitSync is a git source: a branch that the Raft leader follows, and the result.
type GitSync struct {
	Config   GitConfig `json:"config"`
	Revision uint64    `json:"revision"`      // store index at which Config last changed or a run was last requested
	Run      *GitRun   `json:"run,omitempty"` // the requested run, until it has finished
	Status   GitStatus `json:"status"`
}

// DiffersFrom reports whether s has another configuration than before, or its run, real or planned, another result for
// some file or orphan. A commit that touches no manifest makes no difference.
func (s GitSync) DiffersFrom(before GitSync) bool {
	sameFile := func(a, b GitFile) bool { return a.Path == b.Path && a.Hash == b.Hash && a.State == b.State }
	sameOrphan := func(a, b GitOrphan) bool { return a.Kind == b.Kind && a.Name == b.Name && a.State == b.State }
	return s.Config != before.Config ||
		!slices.EqualFunc(s.Status.Files, before.Status.Files, sameFile) ||
		!slices.EqualFunc(s.Status.Orphans, before.Status.Orphans, sameOrphan)
}

// GitConfig says where a git source finds its manifests and what it may do with them.
type GitConfig struct {
	Name     string `json:"name"`
	URL      string `json:"url"`                // https://, ssh://, USER@HOST:PATH, or an absolute path on the servers
	Branch   string `json:"branch,omitempty"`   // empty selects the repository's default branch
	Path     string `json:"path,omitempty"`     // directory that is searched recursively; empty selects all
	Secret   string `json:"secret,omitempty"`   // name of the secret of Team that holds the credentials
	Interval string `json:"interval,omitempty"` // time between checks, such as "1m"

	// Role and Team are the rights with which the manifests are applied.
	Role Role   `json:"role,omitempty"`
	Team string `json:"team,omitempty"`

	Prune        bool `json:"prune,omitempty"`        // delete what the repository no longer declares
	CorrectDrift bool `json:"correctDrift,omitempty"` // revert changes that were made outside git
}

// GitRun holds permissions that apply to one synchronization.
type GitRun struct {
	TakeOver     bool `json:"takeOver,omitempty"`     // take over declared clusters that have another source
	CorrectDrift bool `json:"correctDrift,omitempty"` // revert changes that were made outside git
	ConfirmPrune int  `json:"confirmPrune,omitempty"` // allow a mass deletion of exactly this many clusters
}

// GitState summarizes a git source or one of its files.
type GitState string

// Values of GitState.
const (
	GitPending GitState = "pending" // not applied yet
	GitSynced  GitState = "synced"
	GitDrifted GitState = "drifted" // applied, but the installation differs from it now
	GitWaiting GitState = "waiting" // applied to some clusters; the others get it with their wave of a rollout
	GitFailed  GitState = "failed"
	GitSkipped GitState = "skipped" // a file with only Kubernetes objects of other kinds
)

// GitStatus is the result of the latest synchronization. It is stored only when it changes.
type GitStatus struct {
	Revision uint64    `json:"revision"` // the GitSync.Revision that it is about
	Changed  time.Time `json:"changed,omitzero"`
	State    GitState  `json:"state"`
	// Error is why the repository could not be read. The fields below are then those of the last success.
	Error string `json:"error,omitempty"`

	Commit  string      `json:"commit,omitempty"`
	Files   []GitFile   `json:"files,omitempty"` // sorted by path
	Orphans []GitOrphan `json:"orphans,omitempty"`
	Teams   []string    `json:"teams,omitempty"` // the PostgresTeam resources that the source has applied, sorted
}

// GitFile is the result for one file.
type GitFile struct {
	Path     string   `json:"path"` // relative to the root of the repository
	State    GitState `json:"state"`
	Message  string   `json:"message,omitempty"`  // the error, the differences or the warnings
	Clusters []string `json:"clusters,omitempty"` // declared by the last version that did not fail
	Teams    []string `json:"teams,omitempty"`    // likewise for PostgresTeam resources

	Hash    string `json:"hash,omitempty"`    // of the content
	Applied bool   `json:"applied,omitempty"` // this content has been applied, so any difference is drift
	// Held has the clusters that get this content with their wave of a rollout.
	Held []string `json:"held,omitempty" level:"2"`
}

// GitOrphan is a cluster or PostgresTeam of a git source that the repository no longer declares.
type GitOrphan struct {
	Kind    string   `json:"kind" enum:"cluster,PostgresTeam"`
	Name    string   `json:"name"`
	State   GitState `json:"state"`
	Message string   `json:"message"` // why it still exists
}
