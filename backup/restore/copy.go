package restore

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"syscall"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/pgctl/pgctl/backup/datacopy"
	"github.com/pgctl/pgctl/backup/relink"
	"github.com/pgctl/pgctl/backup/repository"
	"github.com/pgctl/pgctl/internal/clock"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/postgres/control"
	"github.com/pgctl/pgctl/postgres/pgdata"
	"github.com/pgctl/pgctl/postgres/wal"
	"github.com/pgctl/pgctl/system/reserve"
)

// admissionTimeout is how long the source of a clone may take to add this host to its pg_hba.conf.
const admissionTimeout = time.Minute

// maxCopies is how often a job reads an instance whose WAL cannot repair the copy. Each keeps the blocks of the last.
const maxCopies = 3

const stepConnect = "connecting to the source"

// LiveClone is like Restore, with a base backup of a running instance instead of one from a repository.
type LiveClone struct {
	Postgres
	Layout
	PostRestore
	Conninfo string `json:"conninfo"`          // of a role with REPLICATION
	Primary  string `json:"primary,omitempty"` // like Conninfo; the copy gets all that this has committed
	DataDir  string `json:"dataDir,omitempty"` // of the source, whose blocks are shared if the file system can
	AllWAL   bool   `json:"allWAL,omitempty"`  // see datacopy.Transfer
	Thin     *Thin  `json:"thin,omitempty"`

	// MayBeClosed is true if the source may be closed to clients. Its port then refuses this host until it admits it.
	MayBeClosed bool `json:"mayBeClosed,omitempty"`
}

// Thin makes a copy share the blocks of its source, which is on the same host.
type Thin struct {
	Files string `json:"files"` // see control.OpenServed
}

// Name implements backup.Job.
func (LiveClone) Name() string { return "copy" }

// Run implements backup.Job.
func (c LiveClone) Run(ctx context.Context, report func(RestoreUpdate)) error {
	return c.Into(ctx, ".", report)
}

// Into makes the copy in dir, as a part of another child job. After a failure, the caller must clean dir.
func (c LiveClone) Into(ctx context.Context, dir string, report func(RestoreUpdate)) (err error) {
	w, err := newWorkspace(c.Layout, restoreProgress(report))
	if err != nil {
		return err
	}
	w.dir, err = filepath.Abs(dir)
	if err != nil {
		return err
	}

	ctx, end := w.watch(ctx)
	defer func() { err = end(err) }()

	result, err := c.copyFiles(ctx, w)
	defer func() { report(result) }()
	if err != nil {
		return err
	}
	if err := checkCreatedTablespaces(w.dir); err != nil {
		return err
	}

	p := replayer{
		workspace:   w,
		Postgres:    c.Postgres,
		baseFiles:   baseFiles{dataDir: w.dir, reflinked: c.Thin != nil},
		knownDamage: result.Damage,
	}
	result.Reached, err = p.replay(ctx, c.PostRestore)
	return err
}

func (c LiveClone) copyFiles(ctx context.Context, w workspace) (RestoreUpdate, error) {
	w.report(datacopy.Progress{Step: stepConnect})
	source, err := c.connectOnceAdmitted(ctx, c.Conninfo)
	if sqlState(err) == invalidPassword {
		err = fmt.Errorf("the source has another replication password than its cluster has now: %w", err)
	}
	if err != nil {
		return RestoreUpdate{}, err
	}
	defer source.Close()
	if err := c.catchUp(ctx, source, w.report); err != nil {
		return RestoreUpdate{}, err
	}

	files := &datacopy.Transfer{Source: source, AllWAL: c.AllWAL}
	switch {
	case c.Thin != nil:
		files.Open = func(path string) (*os.File, error) { return control.OpenServed(c.Thin.Files, path) }
	case c.DataDir != "" && sharesBlocks(c.DataDir, w.dir):
		files.Open = func(path string) (*os.File, error) { return os.Open(filepath.Join(c.DataDir, path)) }
	}
	return w.transfer(ctx, files)
}

// CopyStandby is the job that copies a running instance, and replays nothing.
type CopyStandby struct {
	Layout
	Conninfo string `json:"conninfo"` // of a role with REPLICATION
	Slot     string `json:"slot"`     // see datacopy.Transfer
}

// Name implements backup.Job.
func (CopyStandby) Name() string { return "copy-standby" }

// Run implements backup.Job.
func (c CopyStandby) Run(ctx context.Context, report func(RestoreUpdate)) error {
	w, err := newWorkspace(c.Layout, restoreProgress(report))
	if err != nil {
		return err
	}

	w.report(datacopy.Progress{Step: stepConnect})
	source, err := datacopy.Connect(ctx, c.Conninfo)
	if err != nil {
		return err
	}
	defer source.Close()

	ctx, end := w.watch(ctx)
	result, err := w.transfer(ctx, &datacopy.Transfer{Source: source, Slot: c.Slot, Durable: true})
	report(result)
	return end(err)
}

// LinkStandby is the job that makes a standby of an upgraded primary from Seed, and uses that up; see package relink.
type LinkStandby CopyStandby

// Name implements backup.Job.
func (LinkStandby) Name() string { return "link-standby" }

// Run implements backup.Job.
func (c LinkStandby) Run(ctx context.Context, report func(RestoreUpdate)) error {
	w, err := newWorkspace(c.Layout, restoreProgress(report))
	if err != nil {
		return err
	}
	primary, err := datacopy.Connect(ctx, c.Conninfo)
	if err != nil {
		return err
	}
	defer primary.Close()

	standby := relink.Standby{Primary: primary, Slot: c.Slot, OldData: c.Seed.Dir, NewData: w.dir, Place: w.link}
	fetched, linked, err := standby.Build(ctx)
	report(RestoreUpdate{Summary: repository.Summary{Size: fetched + linked}, Fetched: fetched})
	return err
}

// transfer runs c, so that w.dir becomes a base backup of its source.
func (w workspace) transfer(ctx context.Context, c *datacopy.Transfer) (result RestoreUpdate, err error) {
	c.Target = datacopy.Target{Dir: w.dir, Link: w.link, Seed: w.Seed.Dir}
	keptWAL := 2 * c.Source.SegmentSize // even if the source is idle
	c.CheckSpace = func(missing reserve.Need) error {
		if c.Open != nil { // all blocks are shared
			clear(missing)
		}
		return w.checkSpace(w.dir, missing, keptWAL)
	}

	var m *datacopy.Meter
	for range maxCopies {
		m = &datacopy.Meter{Report: w.report, Step: "copying"}
		c.Progress = m.AddOf
		var fetched int64
		fetched, result.Damage, err = c.Run(ctx)
		result.Fetched += fetched
		if !errors.Is(err, wal.ErrUnrepairable) {
			break
		}
	}

	if errors.Is(err, datacopy.ErrNoReflink) {
		err = model.PermanentFailure(err).WithHint("without spec.clone.thin, the clone is a full copy")
	}
	if c.Open == nil { // otherwise nothing was read
		result.Size = m.Total
	}
	return result, err
}

// sharesBlocks reports whether a copy in dir can have reflinks to all files of a data directory. Tablespaces may be
// on other file systems.
func sharesBlocks(dataDir, dir string) bool {
	tablespaces, err := os.ReadDir(filepath.Join(dataDir, pgdata.TablespaceDir))
	return err == nil && len(tablespaces) == 0 && datacopy.CanShare(dataDir, dir)
}

func (c LiveClone) catchUp(ctx context.Context, source *datacopy.Session, report func(datacopy.Progress)) error {
	if c.Primary == "" || c.Primary == c.Conninfo {
		return nil
	}

	report(datacopy.Progress{Step: "waiting for the standby to replay a checkpoint"})
	primary, err := c.connectOnceAdmitted(ctx, c.Primary)
	if err != nil {
		return err
	}
	defer primary.Close()
	return source.CatchUp(ctx, primary)
}

// The SQLSTATEs with which PostgreSQL refuses a login.
const (
	notAuthorized   = "28000"
	invalidPassword = "28P01"
)

// sqlState returns the code of an error from PostgreSQL, or "".
func sqlState(err error) string {
	if pgErr, ok := errors.AsType[*pgconn.PgError](err); ok {
		return pgErr.Code
	}
	return ""
}

func (c LiveClone) connectOnceAdmitted(ctx context.Context, conninfo string) (*datacopy.Session, error) {
	began := time.Now()
	for {
		s, err := datacopy.Connect(ctx, conninfo)
		isBlocked := c.MayBeClosed && errors.Is(err, syscall.ECONNREFUSED)
		awaitsAdmission := isBlocked || sqlState(err) == notAuthorized
		if !awaitsAdmission || time.Since(began) > admissionTimeout {
			return s, err
		}
		if clock.Sleep(ctx, 500*time.Millisecond) != nil {
			return s, err
		}
	}
}
