package repository

import (
	"encoding/json"
	"path"
	"strings"

	"github.com/pgctl/pgctl/model"
)

// The formats of records that this build writes and reads. Base backups of format 1 were tar files. It also reads an
// index of baseBackupFormat, which has no blockMap.
const (
	recordFormat     = 1
	baseBackupFormat = 2
	indexFormat      = 3
)

// header is part of every record in a catalog. Whatever else changes, a record remains a JSON object with these keys.
type header struct {
	Format int    `json:"format"`
	Path   string `json:"path"` // of the record in the repository: NAME/UID/catalog/ID.json
}

func (r *Repository) header(name string) header {
	h := header{Format: recordFormat, Path: path.Join(r.path, name)}
	if strings.HasPrefix(name, catalogDir+"/") {
		h.Format = baseBackupFormat
	}
	if strings.HasPrefix(name, backupPrefix) {
		h.Format = indexFormat
	}
	return h
}

// checkHeader returns an error unless text is a record of this build's format that was written under name.
func (r *Repository) checkHeader(name string, text []byte) error {
	var found header
	switch want := r.header(name); {
	case json.Unmarshal(text, &found) != nil:
		return model.Errorf(model.CodeRefused, "%s is not the record of a backup", name)
	case found.Format != want.Format && (want.Format != indexFormat || found.Format != baseBackupFormat):
		return model.Errorf(model.CodeRefused, "%s has format %d, which is not readable by this build of pgctl",
			name, found.Format).WithHint("use the build that wrote it, or a later one")
	case found.Path != want.Path:
		return model.Errorf(model.CodeRefused, "%s was written as %.200q", want.Path, found.Path).
			WithHint("when you copy a repository, keep the names of its directories")
	}
	return nil
}
