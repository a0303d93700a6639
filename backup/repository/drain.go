package repository

import (
	"context"
	"encoding/json"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/postgres/archive"
)

// Drain is the job that archives the WAL that a stopped or former primary has left.
type Drain struct {
	Location
	Outbox archive.Outbox `json:"outbox"`

	Access json.RawMessage `json:"access,omitempty"` // if set, it replaces AccessFile
	Second json.RawMessage `json:"second,omitempty"` // like Access, and in addition to it
}

// Name implements backup.Job.
func (Drain) Name() string { return "drain" }

// Run implements backup.Job.
func (d Drain) Run(context.Context, func(struct{})) (err error) {
	var store archive.Store
	if d.Access == nil {
		store, err = OpenArchive(d.AccessFile, d.Path)
	} else {
		first, firstErr := openJSON(d.Access, d.Path)
		second, _ := openJSON(d.Second, d.Path) // there may be none
		store, err = pairOf(first, second, firstErr)
	}
	if err != nil {
		return err
	}
	return archive.Drain(store, d.Outbox)
}

func openJSON(text []byte, path string) (*Repository, error) {
	var access Access
	if json.Unmarshal(text, &access) != nil { // the error could quote a secret
		return nil, model.Errorf(model.CodeInvalid, "the access to the repository is malformed")
	}
	return Open(access, path)
}
