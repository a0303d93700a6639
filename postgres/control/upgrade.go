package control

import (
	"context"
	"errors"
	"path/filepath"

	"github.com/pgctl/pgctl/system/userfs"
)

// PreparedDirName is the directory beside a data directory in which its successor in a major upgrade is initialized.
const PreparedDirName = "upgrade"

// RemoveUpgradeFiles removes what a job in RehearsalDir has left, even under an earlier daemon. It fails like
// RemoveWorkDir.
func (i *Instance) RemoveUpgradeFiles(ctx context.Context) error {
	return errors.Join(i.RemoveWorkDir(ctx, RehearsalDir), userfs.Own.RemoveAll(filepath.Join(i.Dir(), PreparedDirName)))
}
