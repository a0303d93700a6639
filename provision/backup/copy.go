package backup

import (
	"context"
	"errors"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/pgctl/pgctl/internal/clock"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/provision/datacopy"
)

// admissionTimeout is how long the source of a clone may take to add this host to its pg_hba.conf.
const admissionTimeout = time.Minute

// copyLive is like restore, with a base backup of a running primary instead of one from a repository.
func (j *job) copyLive(ctx context.Context) (Update, error) {
	result, err := j.copyFiles(ctx)
	if err == nil {
		err = checkCreatedTablespaces(j.dir)
	}
	if err == nil {
		result.Reached, err = j.replay(ctx, j.dir, route{})
	}
	return result, err
}

// copyFiles makes the working directory a base backup of a running instance.
func (j *job) copyFiles(ctx context.Context) (result Update, err error) {
	j.report(Update{Progress: "connecting to the source"})
	source, err := j.connect(ctx)
	if err != nil {
		return result, err
	}
	defer source.Close()
	m := &meter{report: j.report, step: "copying"}
	c := &datacopy.Copy{
		Target: datacopy.Target{Dir: j.dir, Link: j.link, Seed: j.Seed}, Source: source, Slot: j.Slot,
		Progress: m.addOf, Durable: j.Action == ActionStandby,
	}
	if j.Action == ActionCopy { // a standby is tried even if it may not fit, and the daemon watches the disk
		c.CheckSpace = func(missing int64) error { return checkSpace(j.dir, missing) }
	}
	result.Fetched, result.Damage, err = c.Run(ctx)
	result.Size = m.total
	return result, err
}

func (j *job) connect(ctx context.Context) (*datacopy.Session, error) {
	const rejected = "28000" // invalid_authorization_specification
	for began := time.Now(); ; {
		s, err := datacopy.Connect(ctx, j.Conninfo)
		if e, ok := errors.AsType[*pgconn.PgError](err); !ok || e.Code != rejected || j.Action != ActionCopy ||
			time.Since(began) > admissionTimeout || clock.Sleep(ctx, 500*time.Millisecond) != nil {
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
