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
func (h *Handle) RemoveUpgradeFiles(ctx context.Context) error {
	return errors.Join(h.RemoveWorkDir(ctx, RehearsalDir), userfs.Own.RemoveAll(filepath.Join(h.Dir(), PreparedDirName)))
}

// StandbyImage is the file in an upgraded data directory with what a standby needs besides its own old files. There a
// member can read it, and its prefix keeps it out of all backups, copies and rewinds.
const StandbyImage = "pgsql_tmp.pgctl-standby"

// RemoveStandbyImage removes StandbyImage. A missing file is no error.
func (h *Handle) RemoveStandbyImage() error { return remove(h.Files(), h.file(StandbyImage)) }

// FlushReplay waits until a standby has replayed the WAL that it has received, unless its replay is paused, and has
// made a restartpoint. It fails if ctx is done first, but a restartpoint then continues.
func (i *Instance) FlushReplay(ctx context.Context) error {
	err := i.wait(ctx, func() (bool, error) {
		behind, err := i.queryStrings(ctx, `select 'behind'
			where pg_last_wal_replay_lsn() < pg_last_wal_receive_lsn() and not pg_is_wal_replay_paused()`)
		return len(behind) == 0, err
	})
	if err != nil {
		return err
	}
	return i.Checkpoint(ctx)
}

const linkKey = "link"

// Link is like Convert for a standby. It runs this program with args, and passes each line of its output to onLine.
func (i *Instance) Link(ctx context.Context, args []string, onLine func([]byte)) error {
	prepare := func() (Restore, error) { return Restore{Args: args, Urgent: true}, nil }
	return i.runProgram(ctx, job{key: linkKey}, prepare, onLine)
}

// HasBegunCopy reports whether another job has written a part of the data directory, which Link would discard.
func (i *Instance) HasBegunCopy() bool {
	s, _ := i.jobStatus() // the next job reports the error
	return s.key != linkKey && userfs.Own.Exists(i.stagingDir())
}
