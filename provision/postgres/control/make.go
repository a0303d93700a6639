package control

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/pgctl/pgctl/node/model"
	"github.com/pgctl/pgctl/provision/postgres/config"
)

// initOptions are the options of initdb that a manifest may set.
var initOptions = []string{
	"encoding", "locale", "lc-collate", "lc-ctype", "lc-monetary", "lc-numeric", "lc-time",
	"locale-provider", "icu-locale", "icu-rules", "builtin-locale", "text-search-config", "wal-segsize",
}

// Init makes the data directory with initdb, with checksums and AgentRole as the superuser; nothing
// when it exists. What a crash left halfway is made anew.
func (i *Instance) Init(ctx context.Context, options map[string]string) error {
	args := []string{
		"-D", i.stagingDir(), "-U", config.AgentRole, "--data-checksums",
		"--auth-local=peer", "--auth-host=scram-sha-256", "--no-instructions",
	}
	for _, name := range slices.Sorted(maps.Keys(options)) {
		if !slices.Contains(initOptions, name) {
			return model.Errorf(model.CodeInvalid, "initdb's option %s cannot be set", name).At("initdb."+name).
				WithHint("possible are %v", initOptions)
		}
		args = append(args, "--"+name+"="+options[name])
	}
	if options["encoding"] == "" {
		args = append(args, "--encoding=UTF8")
	}
	if options["locale"] == "" {
		args = append(args, "--locale=C.UTF-8")
	}
	if options["wal-segsize"] == "" { // a promotion copies a whole segment and syncs it while nobody can write: not the usual 16 MB
		args = append(args, "--wal-segsize=4")
	}
	return i.createDataDir(ctx, func() error {
		_, err := i.runTool(ctx, i.stagingDir(), nil, "initdb", args...)
		return err
	})
}

// ErrDamaged is in the chain of BaseBackup's error when pages of the source do not have their checksums. The next copy takes
// them as they are.
var ErrDamaged = errors.New("the source has damaged pages")

// BaseBackup makes the data directory as a standby's, a copy of the source (made by EnsureSlots there
// is a slot for this life, which keeps the WAL from here on); nothing when it exists. The application
// name is not a member's, whatever the upstream says. progress, if not nil, is told bytes. CodeUnavailable when there is no room
// for it: it would take that of everybody else on the disk, and fail.
func (i *Instance) BaseBackup(
	ctx context.Context, from config.Upstream, slot string, progress func(done, total int64),
) error {
	from.Name, from.Bulk = "pgctl-copy", true
	args := []string{
		"-D", i.stagingDir(), "-d", config.Conninfo(from), "--wal-method=stream", "--checkpoint=fast",
		"--no-password", "--progress",
	}
	if slot != "" {
		args = append(args, "--slot="+slot)
	}
	if i.skipChecksums.Load() { // a copy with them is better than none
		args = append(args, "--no-verify-checksums")
	}
	return i.createDataDir(ctx, func() error {
		before, err := freeSpace(i.Dir())
		if failure := i.noSpace.Load(); failure != nil && err == nil && before <= failure.free+failure.free/10 && failure.skipped < maxSkippedBackups {
			i.noSpace.Store(&spaceFailure{failure.free, failure.skipped + 1})
			return i.noSpaceError(before) // a copy begins with a checkpoint of the source: it is not asked in vain
		}
		ctx, stop := context.WithCancelCause(ctx)
		defer stop(nil)
		if _, err := i.runTool(ctx, i.stagingDir(), i.watchSpace(stop, before, progress), "pg_basebackup", args...); err != nil {
			if isDiskFull(err) {
				i.noSpace.Store(&spaceFailure{free: before})
			}
			if failure, ok := errors.AsType[*model.Error](context.Cause(ctx)); ok {
				return failure
			}
			if failed, ok := errors.AsType[*toolError](err); ok && strings.Contains(failed.output, "checksum") {
				i.skipChecksums.Store(true)
				err = fmt.Errorf("%w: %w", ErrDamaged, err)
			}
			return err
		}
		i.noSpace.Store(nil)
		_, err = i.write(filepath.Join(i.stagingDir(), standbySignal), nil)
		return err
	})
}

// spaceFailure is one on which a copy did not fit, with so many bytes left when it began, and how often none was begun since.
type spaceFailure struct {
	free    uint64
	skipped int
}

// maxSkippedBackups come one a second; then a copy is tried again, since what fills a disk may pass.
const maxSkippedBackups = 300

// watchSpace hears of a copy's progress, and stops it when the disk is nearly full and too small for the rest: the others there need
// room for their logs. Only then, since the server does not know how much a file system compresses, or where tablespaces lie.
func (i *Instance) watchSpace(stop context.CancelCauseFunc, before uint64, progress func(done, total int64)) progressWriter {
	last := int64(0)
	return func(done, total int64) {
		next := 3 * uint64(max(done-last, 0)) // it speaks once a second, and may be faster in the next
		last = done
		if free, err := freeSpace(i.Dir()); err == nil && free < max(before/20, 1<<30, next) && free < uint64(max(total-done, 0)) {
			i.noSpace.Store(&spaceFailure{free: before})
			stop(i.noSpaceError(before))
		}
		if progress != nil {
			progress(done, total)
		}
	}
}

func (i *Instance) noSpaceError(free uint64) *model.Error {
	return model.Errorf(model.CodeUnavailable, "a copy needs more room than the %d MB that are left", free>>20).
		WithHint("make room on the file system of %s: what former lives left there ends in .diverged-EPOCH, and is nobody's but yours", i.Data)
}

// createDataDir has the data directory filled under another name, and gives it its own when it is complete and
// marked. A file beside it says that what lies there is ours to remove.
func (i *Instance) createDataDir(ctx context.Context, fill func() error) error {
	if done, err := i.Exists(""); done || err != nil {
		return err
	}
	if err := i.ensureDirs(); err != nil {
		return i.withHint(fmt.Errorf("folders of %s: %w", i.Name, err))
	}
	ownerFile := i.stagingDir() + ".ours"
	if exists(i.stagingDir()) && !exists(ownerFile) {
		return model.Errorf(model.CodeRefused, "%s was not made by pgctl", i.stagingDir()).WithHint("move it away")
	}
	if _, err := i.write(ownerFile, []byte(i.Incarnation)); err != nil {
		return err
	}
	if err := i.Processes.KillAll(ctx, i.stagingDir()); err != nil { // of an earlier attempt
		return err
	}
	if err := os.RemoveAll(i.stagingDir()); err != nil {
		return err
	}
	if err := i.mkdirOwned(i.stagingDir()); err != nil {
		return err
	}
	if err := fill(); err != nil {
		if os.RemoveAll(i.stagingDir()) == nil { // what cannot be removed yet is removed by the next attempt
			_ = remove(ownerFile)
		}
		return i.withHint(fmt.Errorf("make the data directory of %s: %w", i.Name, err))
	}
	if err := i.writeMarker(i.stagingDir()); err != nil {
		return err
	}
	if err := os.Rename(i.stagingDir(), i.PGData()); err != nil {
		return err
	}
	return remove(ownerFile) // and fsync of the folder
}

var progressPattern = regexp.MustCompile(`([0-9]+)/([0-9]+) kB`)

// progressWriter reads the lines of pg_basebackup --progress.
type progressWriter func(done, total int64)

func (p progressWriter) Write(text []byte) (int, error) {
	for line := range bytes.Lines(text) {
		if m := progressPattern.FindSubmatch(line); m != nil {
			done, err1 := strconv.ParseInt(string(m[1]), 10, 53)
			total, err2 := strconv.ParseInt(string(m[2]), 10, 53)
			if err1 == nil && err2 == nil {
				p(done<<10, total<<10)
			}
		}
	}
	return len(text), nil
}
