package control

import (
	"context"
	"errors"
	"io"
	"os"
	"path/filepath"
)

// PreparedDirName is the directory beside a data directory in which its successor in a major upgrade is initialized.
const PreparedDirName = "upgrade"

func (i *Instance) rehearsalDir() string { return filepath.Join(i.Dir(), "rehearsal") }

// RunUpgradeJob is like RunPgctl, and may overlap with it. The job can also write to the directory PreparedDirName,
// which remains until RemoveUpgradeFiles.
func (i *Instance) RunUpgradeJob(ctx context.Context, input io.Reader, onLine func([]byte), args ...string) error {
	if err := i.mkdirOwned(filepath.Join(i.Dir(), PreparedDirName)); err != nil {
		return err
	}
	return i.runPgctlIn(ctx, i.rehearsalDir(), input, onLine, args)
}

// RemoveUpgradeFiles removes what RunUpgradeJob has left, even under an earlier daemon.
func (i *Instance) RemoveUpgradeFiles(ctx context.Context) error {
	return errors.Join(i.removeWorkDir(ctx, i.rehearsalDir()), os.RemoveAll(filepath.Join(i.Dir(), PreparedDirName)))
}
