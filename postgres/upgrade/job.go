// Package upgrade runs pg_upgrade, on a copy of an instance or on the instance itself, and finds what it would lose.
//
// [Run] is the work of a child job, as the instance's OS user. [Inspect] and [Analyze] run in the daemon.
package upgrade

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"github.com/pgctl/pgctl/internal/clock"
	"github.com/pgctl/pgctl/internal/durable"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/postgres/config"
	"github.com/pgctl/pgctl/postgres/control"
	"github.com/pgctl/pgctl/system/process"
	"github.com/pgctl/pgctl/system/reserve"
)

// Command returns the arguments with which pgctl serves Run.
func Command() []string { return process.JobCommand("upgrade") }

// Action is the kind of a Request.
type Action string

// Actions.
const (
	// Rehearse copies a running instance into the working directory, upgrades the copy, and compares it with what it was.
	Rehearse Action = "rehearse"
	// Prepare runs initdb in Request.Prepared, so that Convert need not while the cluster is down.
	Prepare Action = "prepare"
	// Convert makes the empty working directory the upgraded data directory of the stopped Request.OldData.
	Convert Action = "convert"
)

// Request is the input of Run.
type Request struct {
	Action     Action            `json:"action"`
	OldBin     string            `json:"oldBin"` // directories of PostgreSQL's programs
	NewBin     string            `json:"newBin"`
	Superuser  string            `json:"superuser"`
	Parameters map[string]string `json:"parameters,omitempty"` // of the new version

	// To prepare and convert:
	OldData  string `json:"oldData,omitempty"`
	Prepared string `json:"prepared,omitempty"` // a writable directory on the file system of OldData
	Link     bool   `json:"link,omitempty"`     // OldData cannot be started afterwards
	// ForStandby asks the caller of Run to save a control.StandbyImage.
	ForStandby bool `json:"forStandby,omitempty"`
	// Incarnation is the new one.
	Incarnation model.Incarnation `json:"incarnation,omitempty"`

	// To rehearse:
	Source        config.Upstream   `json:"source,omitzero"`
	OldParameters map[string]string `json:"oldParameters,omitempty"` // config.DataParameters of the source
	Accepted      []string          `json:"accepted,omitempty"`      // see model.Upgrade
}

// Update is a report of a running job. Fields that have not changed are empty.
type Update struct {
	Progress string `json:"progress,omitempty"`
	Done     int64  `json:"done"` // bytes of the copy; 0 in other steps
	Total    int64  `json:"total"`

	// The result of a rehearsal; see model.UpgradeReport.
	Seconds     float64            `json:"seconds,omitempty"`
	CopySeconds float64            `json:"copySeconds,omitempty"`
	Notes       []string           `json:"notes,omitempty"`
	Differences []model.Difference `json:"differences,omitempty"`
	// Refused is set if the job is about to fail because pg_upgrade has, so that repeating it is pointless.
	Refused bool `json:"refused,omitempty"`
}

// CopyFunc makes the empty directory dir a promoted and stopped copy of request.Source, which nothing else can reach.
// It shares the blocks of request.OldData, unless that is empty or the file system cannot.
type CopyFunc func(ctx context.Context, request Request, dir string, report func(Update)) error

type job struct {
	Request
	dir    string // working directory
	report func(Update)
}

// Run carries out a request in the working directory. It returns model.CodeInvalid for an unknown action. After a
// failure, the caller must clean the directory; a Convert with Link may also have made OldData unable to start.
func Run(ctx context.Context, request Request, copySource CopyFunc, report func(Update)) error {
	dir, err := os.Getwd()
	if err != nil {
		return err
	}

	j := &job{Request: request, dir: dir, report: report}
	switch j.Action {
	case Rehearse:
		ctx, end := reserve.Job{}.Watch(ctx, dir)
		return end(j.rehearse(ctx, copySource))
	case Prepare:
		return j.prepare(ctx)
	case Convert:
		if j.Link { // it writes only catalogs, and an interruption would cost the old data
			return j.convert(ctx)
		}
		ctx, end := reserve.Job{}.Watch(ctx, dir)
		return end(j.convert(ctx))
	}
	return model.Errorf(model.CodeInvalid, "unknown action %.40q", j.Action)
}

// rehearse always links, so that it needs room for only one copy.
func (j *job) rehearse(ctx context.Context, copySource CopyFunc) error {
	copied := filepath.Join(j.dir, "pgdata")
	if err := os.Mkdir(copied, 0o700); err != nil {
		return err
	}

	began := clock.SinceBoot()
	if err := copySource(ctx, j.Request, copied, j.report); err != nil {
		return fmt.Errorf("copy the instance: %w", err)
	}
	result := Update{CopySeconds: (clock.SinceBoot() - began).Seconds()}

	j.report(Update{Progress: "reading the catalogs of the copy"})
	before, err := j.takeInventory(ctx, j.OldBin, copied, inventory{})
	if err != nil {
		return err
	}

	j.OldData = copied
	j.Link = true
	newData := copied + ".new"
	j.report(Update{Progress: "running pg_upgrade on the copy"})
	err = j.initdb(ctx, newData)
	began = clock.SinceBoot()
	if err == nil {
		result.Notes, err = j.pgUpgrade(ctx, newData)
	}
	if err != nil {
		j.report(Update{Refused: true})
		return err
	}
	result.Seconds = (clock.SinceBoot() - began).Seconds()

	j.report(Update{Progress: "examining the upgraded copy"})
	after, err := j.takeInventory(ctx, j.NewBin, newData, before)
	if err != nil {
		return err
	}
	result.Differences = nextPage(differences(before, after), j.Accepted)
	j.report(result)
	return nil
}

// readyDir is the subdirectory of Request.Prepared that holds a complete, unused result of initdb.
const readyDir = "ready"

func (j *job) prepare(ctx context.Context) error {
	partial := filepath.Join(j.Prepared, "partial")
	ready := filepath.Join(j.Prepared, readyDir)
	if err := errors.Join(os.RemoveAll(ready), os.RemoveAll(partial)); err != nil {
		return err
	}
	if err := j.initdb(ctx, partial); err != nil {
		return err
	}
	return os.Rename(partial, ready)
}

func (j *job) convert(ctx context.Context) error {
	j.report(Update{Progress: "running pg_upgrade"})
	taken := filepath.Join(j.Prepared, "taken")
	var err error
	if os.Rename(filepath.Join(j.Prepared, readyDir), taken) == nil {
		err = moveEntries(taken, j.dir)
	} else { // an earlier attempt was interrupted
		err = j.initdb(ctx, j.dir)
	}
	if err != nil {
		return err
	}

	mark := filepath.Join(j.dir, control.ConvertingFile)
	if err := durable.WriteFile(mark, nil); err != nil {
		return err
	}
	if _, err := j.pgUpgrade(ctx, j.dir); err != nil {
		return err
	}
	if err := j.separateTablespaces(); err != nil {
		return err
	}
	if err := os.Remove(mark); err != nil {
		return err
	}
	return durable.SyncDirs(j.dir)
}

func moveEntries(from, to string) error {
	entries, err := os.ReadDir(from)
	for _, e := range entries {
		err = errors.Join(err, os.Rename(filepath.Join(from, e.Name()), filepath.Join(to, e.Name())))
	}
	return err
}
