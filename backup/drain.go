package backup

import (
	"encoding/json"
	"path/filepath"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/postgres/archive"
)

// ActionDrain archives the WAL that a stopped or former primary has left.
const ActionDrain Action = "drain"

// Drain is what ActionDrain needs besides Request.Path.
type Drain struct {
	Outbox archive.Outbox `json:"outbox"`

	// The first of these that is set is the destination, and otherwise Request.AccessFile.
	ArchiveDir string          `json:"archiveDir,omitempty"` // a plain WAL archive
	Access     json.RawMessage `json:"access,omitempty"`

	Second json.RawMessage `json:"second,omitempty"` // like Access, and in addition to it
}

func (r Request) drain() (err error) {
	var store archive.Store
	switch d := r.Drain; {
	case d.ArchiveDir != "":
		store = archive.Dir(filepath.Join(d.ArchiveDir, r.Path))
	case d.Access == nil:
		store, err = OpenArchive(r.AccessFile, r.Path)
	default:
		first, firstErr := openJSON(d.Access, r.Path)
		second, _ := openJSON(d.Second, r.Path) // there may be none
		store, err = pairOf(first, second, firstErr)
	}
	if err != nil {
		return err
	}
	return archive.Drain(store, r.Drain.Outbox)
}

func openJSON(text []byte, path string) (*Repository, error) {
	var access Access
	if json.Unmarshal(text, &access) != nil { // the error could quote a secret
		return nil, model.Errorf(model.CodeInvalid, "the access to the repository is malformed")
	}
	return Open(access, path)
}
