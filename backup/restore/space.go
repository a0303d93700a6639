package restore

import (
	"cmp"
	"context"
	"fmt"
	"path/filepath"

	"github.com/pgctl/pgctl/model/disk"
	"github.com/pgctl/pgctl/system/reserve"
)

// watch is reserve.Job.Watch for the job's directory and any others.
func (j *restorer) watch(ctx context.Context, others ...string) (_ context.Context, end func(error) error) {
	return j.space.Watch(ctx, append(others, j.dir)...)
}

// checkSpace refuses to write the missing files of pgdata unless there is room for them and for j.keptWAL. What differs
// from a seed, and what replay adds, is not known yet and is left to watch.
func (j *restorer) checkSpace(pgdata string, missing reserve.Need) error {
	missing[cmp.Or(j.WALDir, pgdata)] += j.keptWAL
	return j.space.Check(missing)
}

// walSize returns the bytes of the segments that a route reads, or up to two segments more.
func (r route) walSize() int64 { return int64(r.stop.End-r.backup.Start) + 2*r.wal.SegmentSize }

// checkLoad refuses to load size bytes into the running instance in pgdata unless they and their WAL have room.
func (j *restorer) checkLoad(pgdata string, size int64) error {
	return j.space.Check(reserve.Need{pgdata: size, filepath.Join(pgdata, "pg_wal"): min(size, disk.LeastWAL)})
}

// walLimit returns max_wal_size for a server that recovers pgdata.
func walLimit(pgdata string, segmentSize int64) string {
	budget, _ := reserve.JobBudget(filepath.Join(pgdata, "pg_wal")) // the server reports a missing directory
	return fmt.Sprint(budget.ReplayWAL(segmentSize)>>20, "MB")
}
