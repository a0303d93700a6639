package backup

import (
	"encoding/json"
	"path/filepath"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/provision/archive"
)

// ActionDrain archives the WAL that a stopped or former primary has left.
const ActionDrain Action = "drain"

// Drain is what ActionDrain needs besides Request.Path.
type Drain struct {
	Outbox archive.Outbox `json:"outbox"`

	// The first of these that is set is the destination, and otherwise Request.AccessFile.
	ArchiveDir string          `json:"archiveDir,omitempty"` // a plain WAL archive
	Access     json.RawMessage `json:"access,omitempty"`
}

func (r Request) drain() (err error) {
	var store archive.Store
	var access Access
	switch d := r.Drain; {
	case d.ArchiveDir != "":
		store = archive.Dir(filepath.Join(d.ArchiveDir, r.Path))
	case d.Access == nil:
		store, err = OpenFile(r.AccessFile, r.Path)
	case json.Unmarshal(d.Access, &access) != nil: // the error could quote a secret
		err = model.Errorf(model.CodeInvalid, "the access to the repository is malformed")
	default:
		store, err = Open(access, r.Path)
	}
	if err != nil {
		return err
	}
	return archive.Drain(store, r.Drain.Outbox)
}
