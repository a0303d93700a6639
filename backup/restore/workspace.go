package restore

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"path"
	"path/filepath"

	"github.com/pgctl/pgctl/backup/datacopy"
	"github.com/pgctl/pgctl/backup/repository"
	"github.com/pgctl/pgctl/model/disk"
	"github.com/pgctl/pgctl/postgres/control"
	"github.com/pgctl/pgctl/system/reserve"
)

// workspace is where a job writes its data and reports its progress. It does not change during an attempt.
type workspace struct {
	Layout
	dir    string // the data directory, or the parent of a temporary one
	binary string // this program, for restore_command
	space  reserve.Job
	spool  *spool // of an attempt; otherwise nil
	report func(datacopy.Progress)
	waiter *repository.Waiter // nil unless the job waits out an outage of the repository
}

// patient returns the workspace with a waiter.
func (w workspace) patient(ctx context.Context) workspace {
	w.waiter = repository.NewWaiter(ctx, w.report)
	w.report = w.waiter.Report
	return w
}

// newWorkspace returns the workspace in the working directory.
func newWorkspace(layout Layout, report func(datacopy.Progress)) (workspace, error) {
	binary, err := os.Executable()
	if err != nil {
		return workspace{}, err
	}
	dir, err := os.Getwd()
	return workspace{Layout: layout, dir: dir, binary: binary, report: report}, err
}

// budget returns that of the job's disk.
func (w workspace) budget() disk.Budget {
	disks, _ := w.space.Demands(reserve.Need{w.dir: 0})
	if len(disks) == 0 { // the work itself reports why
		return disk.Budget{Size: 1}
	}
	return disks[0].Budget
}

// watch is reserve.Job.Watch for the job's directory and any others.
func (w workspace) watch(ctx context.Context, others ...string) (_ context.Context, end func(error) error) {
	return w.space.Watch(ctx, append(others, w.dir)...)
}

// checkSpace refuses to write the missing files of pgdata unless there is room for them and for keptWAL bytes of WAL.
// What differs from a seed, and what replay adds, is not known yet and is left to watch.
func (w workspace) checkSpace(pgdata string, missing reserve.Need, keptWAL int64) error {
	missing[cmp.Or(w.WALDir, pgdata)] += keptWAL
	return w.space.Check(missing)
}

// checkLoad refuses to load size bytes into the running instance in pgdata unless they and their WAL have room.
func (w workspace) checkLoad(pgdata string, size int64) error {
	return w.space.Check(reserve.Need{pgdata: size, filepath.Join(pgdata, "pg_wal"): min(size, disk.LeastWAL)})
}

// walLimit returns max_wal_size for a server that recovers pgdata.
func walLimit(pgdata string, segmentSize int64) string {
	budget, _ := reserve.JobBudget(filepath.Join(pgdata, "pg_wal")) // the server reports a missing directory
	return fmt.Sprint(budget.ReplayWAL(segmentSize)>>20, "MB")
}

// link implements datacopy.Target.Link.
func (w workspace) link(dir datacopy.Extent) string {
	if dir.Location != "" {
		return w.tablespaceDir(path.Base(dir.Path), dir.Location)
	}
	if dir.Path == "pg_wal" {
		return w.WALDir
	}
	return ""
}

// tablespaceDir returns where a tablespace is restored. The location itself may be in use by the source.
func (w workspace) tablespaceDir(oid, location string) string {
	if w.Incarnation == "" { // the data is not for an instance
		return filepath.Join(w.dir, "tablespace-"+oid)
	}
	return control.PrivateDir(control.DeclaredLocation(location), w.Incarnation)
}
