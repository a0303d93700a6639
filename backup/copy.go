package backup

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"time"

	"github.com/jackc/pgx/v5/pgconn"
	"golang.org/x/sys/unix"

	"github.com/pgctl/pgctl/backup/datacopy"
	"github.com/pgctl/pgctl/internal/clock"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/postgres/control"
)

// admissionTimeout is how long the source of a clone may take to add this host to its pg_hba.conf.
const admissionTimeout = time.Minute

// copyLive is like restore, with a base backup of a running primary instead of one from a repository.
func (j *job) copyLive(ctx context.Context) (Update, error) {
	result, err := j.copyFiles(ctx)
	if err != nil {
		return result, err
	}
	if err := checkCreatedTablespaces(j.dir); err != nil {
		return result, err
	}

	result.Reached, err = j.replay(ctx, j.dir, route{})
	return result, err
}

// copyFiles makes the working directory a base backup of a running instance.
func (j *job) copyFiles(ctx context.Context) (result Update, err error) {
	j.report(Update{Progress: "connecting to the source"})
	source, err := j.connect(ctx, j.Conninfo)
	if err != nil {
		return result, err
	}
	defer source.Close()

	m := &meter{report: j.report, step: "copying"}
	c := &datacopy.Copy{
		Target:   datacopy.Target{Dir: j.dir, Link: j.link, Seed: j.Seed},
		Source:   source,
		Slot:     j.Slot,
		Progress: m.addOf,
		Durable:  j.Action == ActionStandby,
	}
	switch {
	case j.Thin != nil:
		c.Open = func(path string) (*os.File, error) { return control.OpenServed(j.Thin.Files, path) }
		if err := j.catchUp(ctx, source); err != nil {
			return result, err
		}
	case j.DataDir != "" && sharesBlocks(j.DataDir, j.dir):
		c.Open = func(path string) (*os.File, error) { return os.Open(filepath.Join(j.DataDir, path)) }
	case j.Action == ActionCopy: // a standby is tried even if it may not fit, and the daemon watches the disk
		c.CheckSpace = func(missing int64) error { return checkSpace(j.dir, missing) }
	}

	result.Fetched, result.Damage, err = c.Run(ctx)
	if errors.Is(err, datacopy.ErrNoReflink) {
		err = impossible(err).WithHint("without spec.clone.thin, the clone is a full copy")
	}
	result.Size = m.total
	if c.Open != nil {
		result.Size = 0 // none was read
	}
	return result, err
}

// sharesBlocks reports whether a copy in dir can have reflinks to all files of a data directory. Tablespaces may be
// on other file systems.
func sharesBlocks(pgdata, dir string) bool {
	tablespaces, err := os.ReadDir(filepath.Join(pgdata, "pg_tblspc"))
	if err != nil || len(tablespaces) > 0 {
		return false
	}

	var from, to unix.Stat_t
	if unix.Stat(pgdata, &from) != nil || unix.Stat(dir, &to) != nil {
		return false
	}
	return from.Dev == to.Dev && datacopy.CanReflink(dir)
}

func (j *job) catchUp(ctx context.Context, source *datacopy.Session) error {
	if j.Thin.Primary == j.Conninfo {
		return nil
	}

	j.report(Update{Progress: "waiting for the standby to replay a checkpoint"})
	primary, err := j.connect(ctx, j.Thin.Primary)
	if err != nil {
		return err
	}
	defer primary.Close()
	return source.CatchUp(ctx, primary)
}

func (j *job) connect(ctx context.Context, conninfo string) (*datacopy.Session, error) {
	const rejected = "28000" // invalid_authorization_specification
	began := time.Now()
	for {
		s, err := datacopy.Connect(ctx, conninfo)
		pgErr, ok := errors.AsType[*pgconn.PgError](err)
		awaitsAdmission := ok && pgErr.Code == rejected && j.Action == ActionCopy
		if !awaitsAdmission || time.Since(began) > admissionTimeout {
			return s, err
		}
		if clock.Sleep(ctx, 500*time.Millisecond) != nil {
			return s, err
		}
	}
}

func (j *job) scrub(ctx context.Context) (result Update, err error) {
	m := &meter{report: j.report, step: "reading"}
	rate, _ := model.ParseSize(j.Policy.MaxReadRate) // 0 if there is none
	damage, verified, err := datacopy.Scrub(ctx, j.Bin, j.DataDir, datacopy.NewLimiter(rate), m.addOf)
	return Update{Damage: damage, NoChecksums: !verified, Size: m.done}, err
}
