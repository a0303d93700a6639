package control

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/postgres/config"
	"github.com/pgctl/pgctl/system/process"
	"github.com/pgctl/pgctl/system/reserve"
	"github.com/pgctl/pgctl/system/userfs"
)

// initOptions are the options of initdb that a manifest may set.
var initOptions = []string{
	"encoding", "locale", "lc-collate", "lc-ctype", "lc-monetary", "lc-numeric", "lc-time",
	"locale-provider", "icu-locale", "icu-rules", "builtin-locale", "text-search-config", "wal-segsize",
}

// Init creates the data directory with initdb, with data checksums, config.DefaultSuperuser as the bootstrap superuser
// and config.AgentRole beside it. It does nothing if the directory exists, and discards the remains of an interrupted
// attempt. options holds initdb's long options without the leading dashes. xidEpoch is the upper half of the first
// 64-bit transaction ID. If ctx is done, initdb keeps running; see HasJob and AbortJob.
func (i *Instance) Init(ctx context.Context, options map[string]string, xidEpoch uint32) error {
	args, err := initArguments(i.stagingDir(), options)
	if err != nil {
		return err
	}

	j := job{key: "initdb", dir: i.stagingDir(), tool: "initdb", args: args}
	prepare := func() ([]string, error) { return nil, nil }
	return i.createDataDir(ctx, j, prepare, func() error {
		if err := i.finishJob(ctx, j, io.Discard); err != nil {
			return err
		}
		if xidEpoch > 0 {
			if _, err := i.runTool(ctx, j.dir, nil, "pg_resetwal", fmt.Sprint("--epoch=", xidEpoch), j.dir); err != nil {
				return err
			}
		}
		return i.ensureAgentRole(ctx, j.dir) // before the directory is renamed into place, so a crash cannot skip it
	})
}

// CheckInitOptions returns why initdb refuses options on this host, or "" if it accepts them. It creates nothing.
func (h *Handle) CheckInitOptions(ctx context.Context, options map[string]string) (problem string, err error) {
	const impossible = "/dev/null/pgctl" // initdb checks its options before it looks at the directory
	args, err := initArguments(impossible, options)
	if err != nil {
		return err.Error(), nil
	}

	_, err = h.runTool(ctx, "/", nil, "initdb", args...)
	failed, ok := errors.AsType[*toolError](err)
	switch {
	case !ok || ctx.Err() != nil:
		return "", err
	case strings.Contains(failed.output, impossible):
		return "", nil
	case strings.Contains(failed.output, "--help"): // the line that names the option has no severity
		return fmt.Sprintf("PostgreSQL %d does not support one of the options %s",
			h.Version.Major, strings.Join(slices.Sorted(maps.Keys(options)), ", ")), nil
	}
	return failed.output, nil
}

func initArguments(dir string, options map[string]string) ([]string, error) {
	args := []string{
		"-D", dir, "-U", config.DefaultSuperuser, "--data-checksums",
		"--auth-local=peer", "--auth-host=scram-sha-256", "--no-instructions",
	}
	for _, name := range slices.Sorted(maps.Keys(options)) {
		if !slices.Contains(initOptions, name) {
			return nil, model.Errorf(model.CodeInvalid, "unsupported initdb option %s", name).At("initdb."+name).
				WithHint("supported options: %v", initOptions)
		}
		args = append(args, "--"+name+"="+options[name])
	}

	if options["encoding"] == "" {
		args = append(args, "--encoding=UTF8")
	}
	if options["locale"] == "" {
		args = append(args, "--locale="+config.InitLocale)
	}
	// Promotion copies and syncs a whole segment while writes are unavailable, so default to less than 16 MB.
	if options["wal-segsize"] == "" {
		args = append(args, "--wal-segsize=4")
	}
	return args, nil
}

// ErrPageChecksum is wrapped by BaseBackup when pages of the source fail checksum verification. The next
// attempt skips verification and copies them as they are.
var ErrPageChecksum = errors.New("the source has pages with invalid checksums")

// BaseBackup creates a standby's data directory with pg_basebackup, for a source that lacks pgctl's roles. It does
// nothing if the directory exists.
// slot, if set, must exist on the source (see EnsureSlots). from.Name is ignored, so that the backup never
// counts as a synchronous standby. progress, if not nil, receives byte counts.
//
// A backup that will not fit is aborted with model.CodeUnavailable before it fills a disk that other
// instances share. If ctx is done, the backup keeps running; see HasJob and AbortJob. One that fails
// wal.CopyCheck is discarded.
func (i *Instance) BaseBackup(
	ctx context.Context, from config.Upstream, slot string, progress func(done, total int64),
) error {
	from.Name = "pgctl-copy"
	from.Bulk = true
	args := []string{
		"-D", i.stagingDir(), "-d", config.Conninfo(from), "--wal-method=stream", "--checkpoint=fast",
		"--no-password", "--progress",
	}
	if slot != "" {
		args = append(args, "--slot="+slot)
	}
	if i.skipChecksums.Load() { // a standby with corrupt pages is better than none
		args = append(args, "--no-verify-checksums")
	}

	j := job{
		key:  fmt.Sprint("pg_basebackup ", from.Host, " ", from.Port),
		dir:  i.stagingDir(),
		tool: "pg_basebackup",
		args: args,
	}
	prepare := func() ([]string, error) {
		if err := i.checkSpace(); err != nil {
			return nil, err
		}
		return i.stageTablespaces(ctx, from)
	}
	return i.createDataDir(ctx, j, prepare, func() error {
		tablespaces, _ := i.stagedTablespaces() // pg_basebackup links them only after it has filled them
		watched, end := reserve.Job{Files: i.Files()}.Watch(ctx, append(tablespaces, j.dir)...)
		err := end(i.finishBaseBackup(watched, j, progressWriter(progress)))
		if failedVerification(err) {
			i.skipChecksums.Store(true)
			return fmt.Errorf("%w: %w", ErrPageChecksum, err)
		}
		if err != nil {
			return err
		}
		return i.checkRepairable(ctx, j.dir, 0)
	})
}

// failedVerification reports whether pg_basebackup has failed because of corrupt pages. It prints this message only for
// SQLSTATE XX001 at the end of the backup. The warnings about single pages are the source's, and may be translated.
func failedVerification(err error) bool {
	failed, ok := errors.AsType[*toolError](err)
	return ok && strings.Contains(failed.output, "pg_basebackup: error: checksum error occurred")
}

// Copy is like BaseBackup, but runs this program with args, and resumes an earlier attempt. source identifies the
// instance that is copied. The job writes lines of JSON, which onLine gets, with its progress in "done" and "total". It
// fails like BaseBackup, but never with ErrPageChecksum, and keeps what it has copied unless the disk is full.
func (i *Instance) Copy(
	ctx context.Context, source string, args []string, progress func(done, total int64), onLine func([]byte),
) error {
	binary, err := os.Executable()
	if err != nil {
		return err
	}

	j := job{key: copyKeyPrefix + source, dir: i.stagingDir(), tool: "base backup", binary: binary, args: args}
	prepare := func() ([]string, error) { return nil, i.checkSpace() }
	output := &process.LineWriter{OnLine: func(line []byte) {
		onLine(line)
		var report struct{ Done, Total int64 }
		if json.Unmarshal(line, &report) == nil && report.Total > 0 && progress != nil {
			progress(report.Done, report.Total)
		}
	}}
	return i.createDataDir(ctx, j, prepare, func() error { return i.finishBaseBackup(ctx, j, output) })
}

// CopySource returns the source of a Copy that is running or has a result to collect, or "". A call with another source
// would end it.
func (i *Instance) CopySource() string {
	s, _ := i.jobStatus() // Copy reports the error
	if source, isCopy := strings.CutPrefix(s.key, copyKeyPrefix); isCopy && i.canResumeCreation(s) {
		return source
	}
	return ""
}

// Seed returns the most recent data directory of the instance's other incarnations on this host, or "".
func (h *Handle) Seed() (pgdata string) {
	var latest time.Time
	all, _ := userfs.Own.Glob(filepath.Join(filepath.Dir(h.Dir()), "*", "pgdata")) // well formed
	for _, dir := range all {
		if info, err := h.Files().Lstat(filepath.Join(dir, "global")); err == nil && info.ModTime().After(latest) {
			pgdata = dir
			latest = info.ModTime()
		}
	}
	return pgdata
}

// finishBaseBackup waits for j, and makes the copy a standby.
func (i *Instance) finishBaseBackup(ctx context.Context, j job, output io.Writer) error {
	if err := i.finishJob(ctx, j, output); err != nil {
		return err
	}
	_, err := i.write(filepath.Join(i.stagingDir(), standbySignal), nil)
	return err
}

// finishJob waits for j and returns its failure, if any.
func (h *Handle) finishJob(ctx context.Context, j job, progress io.Writer) error {
	s, err := h.awaitJob(ctx, progress)
	if err != nil {
		return err
	}
	if err := s.reportedFailure(); err != nil && j.binary != "" {
		return err
	}
	return s.failure(j.tool)
}

// createDataDir has j populate a staging directory, writes the marker, and renames the directory into place. It calls
// prepare for more arguments before it starts j, which it skips if j is already running, and finish to wait for j.
func (h *Handle) createDataDir(
	ctx context.Context, j job, prepare func() ([]string, error), finish func() error,
) error {
	if done, err := h.Exists(""); done || err != nil {
		return err
	}

	if err := h.EnsureDirs(); err != nil {
		return h.withHint(fmt.Errorf("create directories of %s: %w", h.Name, err))
	}
	if userfs.Own.Exists(h.stagingDir()) && !userfs.Own.Exists(h.stagingOwnerFile()) {
		return model.Errorf(model.CodeRefused, "%s was not created by pgctl", h.stagingDir()).WithHint("move it away")
	}

	s, err := h.jobStatus()
	if err != nil {
		return err
	}
	populate := func() error {
		if s.key != j.key || !h.canResumeCreation(s) {
			if err := h.startCreation(ctx, j, prepare); err != nil {
				return err
			}
		}
		if err := finish(); err != nil {
			return err
		}
		return h.placeWAL(ctx, h.stagingDir())
	}
	if err := populate(); err != nil {
		if ctx.Err() == nil { // otherwise the next attempt cleans up
			_ = h.endJob(isResumable(j.key) && !lacksSpace(err))
		}
		h.noteSpaceFailure(j, err)
		if _, reported := errors.AsType[reportedError](err); !reported { // otherwise it says what has failed
			err = fmt.Errorf("create data directory of %s: %w", h.Name, err)
		}
		return h.withHint(err)
	}

	if j.staged {
		return nil
	}

	if err := h.writeMarker(h.stagingDir()); err != nil {
		return err
	}
	if err := userfs.Own.Rename(h.stagingDir(), h.PGData()); err != nil {
		return err
	}
	// These also sync the rename.
	return errors.Join(remove(userfs.Own, h.stagedTablespacesFile()), remove(userfs.Own, h.stagingOwnerFile()),
		remove(userfs.Own, h.jobFile()))
}

// canResumeCreation reports whether the job is filling the staging directory or has completed it.
func (h *Handle) canResumeCreation(s jobStatus) bool {
	return s.key != rewindKey && (s.running || s.succeeded) && userfs.Own.Exists(h.stagingDir())
}

// startCreation starts j in the staging directory, which is empty unless j can resume.
func (h *Handle) startCreation(ctx context.Context, j job, prepare func() ([]string, error)) error {
	if err := h.endJob(isResumable(j.key)); err != nil {
		return err
	}

	more, err := prepare()
	if err != nil {
		return err
	}
	wal, err := h.prepareWALDir(j)
	if err != nil {
		return err
	}
	j.args = slices.Concat(j.args, more, wal)

	return h.startJob(ctx, j, func() error {
		if err := h.provide(h.stagingOwnerFile(), []byte(h.Incarnation)); err != nil {
			return err
		}
		return h.mkdirOwned(h.stagingDir())
	})
}

// stagingOwnerFile returns the path of the file that shows that pgctl created the staging directory.
func (h *Handle) stagingOwnerFile() string { return h.stagingDir() + ".ours" }

// removeStaging deletes the staging directory if pgctl created it. With keepData, it deletes only the WAL, and the
// tablespaces if a recovery may have created some.
func (h *Handle) removeStaging(ctx context.Context, keepData bool) error {
	if !userfs.Own.Exists(h.stagingOwnerFile()) {
		return nil
	}

	if err := h.Processes.KillAll(ctx, h.stagingDir()); err != nil { // pg_basebackup's child may outlive it
		return err
	}
	if !keepData || h.Files().Exists(filepath.Join(h.stagingDir(), "recovery.signal")) {
		if err := h.removeRestoredTablespaces(ctx); err != nil {
			return err
		}
	}

	if keepData {
		return h.removeStagedWAL()
	}
	if err := errors.Join(userfs.Own.RemoveAll(h.stagingDir()), h.removeStagedWAL()); err != nil {
		return err
	}
	return remove(userfs.Own, h.stagingOwnerFile())
}

var progressPattern = regexp.MustCompile(`([0-9]+)/([0-9]+) kB`)

// progressWriter parses the output of pg_basebackup --progress into byte counts. Of several reports in one write it
// passes on only the last. It may be nil.
type progressWriter func(done, total int64)

func (p progressWriter) Write(text []byte) (int, error) {
	if all := progressPattern.FindAllSubmatch(text, -1); len(all) > 0 && p != nil {
		last := all[len(all)-1]
		done, doneErr := strconv.ParseInt(string(last[1]), 10, 53)
		total, totalErr := strconv.ParseInt(string(last[2]), 10, 53)
		if doneErr == nil && totalErr == nil {
			p(done<<10, total<<10)
		}
	}
	return len(text), nil
}
