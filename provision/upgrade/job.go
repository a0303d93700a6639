// Package upgrade runs pg_upgrade, on a copy of an instance or on the instance itself, and finds what it would lose.
//
// [Serve] runs in a process of its own, as the instance's OS user. [Inspect] and [Analyze] run in the daemon.
package upgrade

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"

	"github.com/pgctl/pgctl/internal/clock"
	"github.com/pgctl/pgctl/internal/durable"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/provision/backup"
	"github.com/pgctl/pgctl/provision/postgres/config"
)

// Command returns the arguments with which pgctl calls Serve.
func Command() []string { return []string{"major-upgrade", "job"} }

// Action is the kind of a Request.
type Action string

// Actions.
const (
	// Rehearse copies a running instance into the working directory, and upgrades the copy.
	Rehearse Action = "rehearse"
	// Prepare runs initdb in Request.Prepared, so that Convert need not while the cluster is down.
	Prepare Action = "prepare"
	// Convert makes the empty working directory the upgraded data directory of the stopped Request.OldData.
	Convert Action = "convert"
)

// Request is the input of Serve.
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

	// To rehearse:
	Source       config.Upstream `json:"source,omitzero"`
	OldLibraries string          `json:"oldLibraries,omitempty"` // shared_preload_libraries of the source
}

// Update is a report of a running job. Fields that have not changed are empty.
type Update struct {
	Progress string `json:"progress,omitempty"`
	Done     int64  `json:"done,omitempty"` // bytes of the copy; valid only in the report that has them
	Total    int64  `json:"total,omitempty"`

	// The result of a rehearsal; see model.UpgradeReport.
	Seconds     float64  `json:"seconds,omitempty"`
	CopySeconds float64  `json:"copySeconds,omitempty"`
	Notes       []string `json:"notes,omitempty"`
	// Refused is set if the job is about to fail because pg_upgrade has, so that repeating it is pointless.
	Refused bool `json:"refused,omitempty"`
}

type job struct {
	Request
	dir    string // working directory
	output io.Writer
}

func (j *job) report(u Update) { _ = json.NewEncoder(j.output).Encode(u) } // the daemon may have gone

// Serve carries out the Request in file or, if that is empty, in input, and reports whether it has succeeded. It writes
// one line of JSON per Update to output, and a failure as a last line that begins with backup.ErrorPrefix.
func Serve(ctx context.Context, file string, input io.Reader, output io.Writer) bool {
	err := serve(ctx, file, input, output)
	if err != nil {
		_, _ = fmt.Fprintln(output, backup.ErrorPrefix+strings.Join(strings.Fields(model.Message(err)), " "))
	}
	return err == nil
}

func serve(ctx context.Context, file string, input io.Reader, output io.Writer) (err error) {
	if file != "" {
		text, err := os.ReadFile(file)
		if err != nil {
			return err
		}
		input = bytes.NewReader(text)
	}
	j := &job{output: output}
	j.dir, err = os.Getwd()
	if err := errors.Join(err, json.NewDecoder(input).Decode(&j.Request)); err != nil {
		return err
	}
	switch j.Action {
	case Rehearse:
		return j.rehearse(ctx)
	case Prepare:
		return j.prepare(ctx)
	case Convert:
		return j.convert(ctx)
	}
	return model.Errorf(model.CodeInvalid, "unknown action %.40q", j.Action)
}

// rehearse always links, so that it needs room for only one copy.
func (j *job) rehearse(ctx context.Context) error {
	j.OldData, j.Link = filepath.Join(j.dir, "pgdata"), true
	newData, began := j.OldData+".new", clock.SinceBoot()
	if err := j.copySource(ctx); err != nil {
		return err
	}
	result := Update{CopySeconds: (clock.SinceBoot() - began).Seconds()}
	j.report(Update{Progress: "running pg_upgrade on the copy"})
	err := appendSettings(j.OldData, map[string]string{"shared_preload_libraries": j.OldLibraries})
	if err == nil {
		err = j.initdb(ctx, newData)
	}
	if began = clock.SinceBoot(); err == nil {
		result.Notes, err = j.pgUpgrade(ctx, newData)
	}
	if err != nil {
		j.report(Update{Refused: true})
		return err
	}
	result.Seconds = (clock.SinceBoot() - began).Seconds()
	j.report(result)
	return nil
}

// copySource makes OldData a promoted and stopped copy of the source, which nothing else can reach.
func (j *job) copySource(ctx context.Context) error {
	binary, binaryErr := os.Executable()
	request, err := json.Marshal(backup.Request{
		Action: backup.ActionCopy, Bin: j.OldBin,
		Conninfo: config.GoConninfo(j.Source), LibpqConninfo: config.Conninfo(j.Source),
	})
	if err := errors.Join(binaryErr, err, os.Mkdir(j.OldData, 0o700)); err != nil {
		return err
	}
	cmd := exec.CommandContext(ctx, binary, "backup", "job")
	cmd.Dir, cmd.Stdin, cmd.Stdout, cmd.Stderr = j.OldData, bytes.NewReader(request), j.output, j.output
	if err := cmd.Run(); err != nil { // it has reported the reason
		return fmt.Errorf("(while copying the instance: %w)", err)
	}
	return nil
}

// readyDir is the subdirectory of Request.Prepared that holds a complete, unused result of initdb.
const readyDir = "ready"

func (j *job) prepare(ctx context.Context) error {
	partial, ready := filepath.Join(j.Prepared, "partial"), filepath.Join(j.Prepared, readyDir)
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
	if err == nil {
		_, err = j.pgUpgrade(ctx, j.dir)
	}
	if err != nil {
		return err
	}
	// Before it links, pg_upgrade renames pg_control so that the old instance cannot be started. It does not sync that.
	return durable.SyncDirs(filepath.Join(j.OldData, "global"))
}

func moveEntries(from, to string) error {
	entries, err := os.ReadDir(from)
	for _, e := range entries {
		err = errors.Join(err, os.Rename(filepath.Join(from, e.Name()), filepath.Join(to, e.Name())))
	}
	return err
}
