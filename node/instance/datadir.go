package instance

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"math"
	"path/filepath"
	"sync"
	"syscall"
	"time"

	"github.com/pgctl/pgctl/backup/datacopy"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node"
	"github.com/pgctl/pgctl/node/ha"
	"github.com/pgctl/pgctl/system/userfs"
)

// dataDir tracks whether the incarnation has a usable data directory, and the base backup that creates it.
type dataDir struct {
	env
	defaultRoot string

	mu       sync.Mutex
	verified bool // the directory was found to belong to this incarnation
	clone    cloneProgress
	restore  datacopy.Progress     // latest report of a restore from a backup repository
	findings model.RestoreFindings // of the last restore that had any
}

// check reports whether the data directory is usable and describes it in obs, whose Local must be set.
func (d *dataDir) check(obs *node.Observation) bool {
	d.mu.Lock()
	verified := d.verified
	clone := d.clone
	obs.Detail = cmp.Or(d.restore.Describe(), obs.Detail)
	obs.Details.Copied = d.restore.Done
	obs.Details.ToCopy = d.restore.Total
	if d.restore.OfWAL {
		obs.Details.WALStep = d.restore.Step
	}
	obs.Details.RestoreFindings = d.findings
	d.mu.Unlock()

	obs.Progress = clone.done
	if clone.total > 0 {
		obs.Detail = clone.describe(d.now())
		obs.Details.Copied = int64(clone.done)
		obs.Details.ToCopy = int64(clone.total)
	}

	rewinding := unfinishedRewind(obs.Local) != 0
	obs.HasJob = (rewinding || !verified) && d.pg.HasJob()
	rewindRuns := rewinding && obs.HasJob
	walErr := d.pg.CheckWALRoot()
	if _, err := userfs.Own.Stat(d.pg.PGData()); err == nil && walErr == nil && (verified || rewindRuns) {
		obs.Directory = ha.ReadyDirectory // a directory cannot be verified while pg_rewind replaces its marker
		return true
	}

	exists, err := d.pg.Exists(obs.Local.SystemID)
	if !exists && err == nil && obs.Local.Incarnation != "" {
		// The directory existed before. If its parent is gone too, the disk is missing and the data may be intact.
		parent := d.pg.Data
		if parent == d.defaultRoot { // unlike a pool, it may be a mount point, which exists without the disk
			parent = filepath.Join(parent, "instances")
		}
		_, err = userfs.Own.Stat(parent)
		if verified && parent == d.pg.Data && errors.Is(err, fs.ErrNotExist) {
			d.killDetached()
		}
	}
	if walErr != nil { // without its WAL, the data directory would look rolled back
		err = walErr
	}

	switch {
	case err != nil && model.CodeOf(err) != model.CodeRefused: // possibly transient, such as EMFILE
		obs.Directory = ha.ReadyDirectory
		obs.State = ha.Starting
		obs.Detail = err.Error()
		if errors.Is(err, syscall.EIO) || errors.Is(err, fs.ErrNotExist) || errors.Is(err, fs.ErrPermission) {
			// No data is known to be lost, but the instance cannot be the primary.
			obs.Failure = "the data disk is unavailable: " + err.Error()
		}
	case err != nil:
		obs.DirectoryError = err.Error()
		obs.Directory = ha.ReadyDirectory
	case exists:
		obs.Directory = ha.ReadyDirectory
	}

	d.mu.Lock()
	defer d.mu.Unlock()
	d.verified = exists && err == nil
	return d.verified
}

// killDetached kills a PostgreSQL whose pool or volume was unmounted lazily. It would keep running after the failover,
// and without postmaster.pid it can be neither observed nor closed to clients.
func (d *dataDir) killDetached() {
	ctx, cancel := context.WithTimeout(context.Background(), 200*time.Millisecond) // the failure must be reported soon
	defer cancel()
	if err := d.pg.KillAll(ctx); err != nil {
		d.log.Warn("PostgreSQL is still running on an unmounted disk", "error", err)
	}
}

// invalidate makes the next check verify the directory again.
func (d *dataDir) invalidate() {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.verified = false
}

func (d *dataDir) setCloneProgress(done, total int64) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.clone.total == 0 { // exclude the wait for the initial checkpoint from the rate
		d.clone.startedAt = d.now()
		d.clone.doneAtStart = uint64(done)
	}
	d.clone.done = uint64(done)
	d.clone.total = uint64(total)
}

// setRestoreStep shows a step that is not measured, or none if text is empty.
func (d *dataDir) setRestoreStep(text string) { d.setRestoreProgress(datacopy.Progress{Step: text}) }

func (d *dataDir) setRestoreProgress(p datacopy.Progress) {
	p.Step = fmt.Sprintf("%.200s", p.Step) // a job supplies it

	d.mu.Lock()
	defer d.mu.Unlock()
	d.restore = p
}

// noteFindings keeps what a restore has found, for the operation that follows the instance through its heartbeats.
func (d *dataDir) noteFindings(found model.RestoreFindings) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if !found.IsZero() {
		d.findings = found.Bounded()
	}
}

func (d *dataDir) endClone() {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.clone.total = 0
}

func (d *dataDir) clonedBytes() uint64 {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.clone.done
}

// cloneProgress is the progress of a base backup.
type cloneProgress struct {
	done, total uint64 // bytes; total is 0 unless a base backup is running
	startedAt   time.Duration
	doneAtStart uint64 // not 0 if a previous daemon started the base backup
}

// describe formats the progress and, once the rate is known, the remaining time.
func (p cloneProgress) describe(now time.Duration) string {
	text := fmt.Sprintf("base backup at %d%% of %s", 100*p.done/p.total, model.FormatBytes(int64(p.total)))
	elapsed := now - p.startedAt
	if elapsed < 5*time.Second || p.done <= p.doneAtStart || p.done >= p.total {
		return text
	}
	minutes := math.Ceil(elapsed.Minutes() * float64(p.total-p.done) / float64(p.done-p.doneAtStart))
	return fmt.Sprintf("%s; redundancy is reduced for about %.0f min more", text, minutes)
}
