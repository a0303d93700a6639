package control

import (
	"encoding/json"
	"path/filepath"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/system/userfs"
)

// RestorePermitFile returns the path of the JSON file with the timeline history that the standby may restore
// from the archive. Without the file nothing is restored, even if the startup process still uses an old
// restore_command.
func (h *Handle) RestorePermitFile() string { return filepath.Join(h.Dir(), "restore.json") }

// PermitRestore writes h to RestorePermitFile, or removes the file if h is nil.
func (i *Instance) PermitRestore(h model.TimelineHistory) error {
	if h == nil {
		return remove(userfs.Own, i.RestorePermitFile())
	}

	text, err := json.Marshal(h)
	if err != nil {
		return err
	}
	return i.provide(i.RestorePermitFile(), text)
}
