package control

import (
	"encoding/json"
	"path/filepath"

	"github.com/pgctl/pgctl/node/model"
)

// RestorePermit is the file without which a standby takes nothing from an archive, whatever restore_command its
// startup process still goes by: the history of which it may have the log, as JSON.
func (i *Instance) RestorePermit() string { return filepath.Join(i.Dir(), "restore.json") }

// PermitRestore writes that file, or, for nil, removes it.
func (i *Instance) PermitRestore(h model.TimelineHistory) error {
	if h == nil {
		return remove(i.RestorePermit())
	}
	text, err := json.Marshal(h)
	if err == nil {
		_, err = i.write(i.RestorePermit(), text)
	}
	return err
}
