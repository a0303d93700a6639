package api

import (
	"time"

	"github.com/pgctl/pgctl/model"
)

// NextRun says when scheduled work is due. It begins later if other work is in its way.
type NextRun struct {
	Kind       model.OperationKind  `json:"kind"`
	Repository model.RepositoryName `json:"repository,omitempty"` // absent for a scrub
	At         time.Time            `json:"at,omitzero"`          // absent if it is due already, or running
}

// NewNextRun returns the run that is due at the given time.
func NewNextRun(kind model.OperationKind, repository model.RepositoryName, due, now time.Time) NextRun {
	run := NextRun{Kind: kind, Repository: repository}
	if due.After(now) {
		run.At = due.UTC().Truncate(time.Second)
	}
	return run
}
