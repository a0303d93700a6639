package control

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"sync"

	"github.com/pgctl/pgctl/internal/durable"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/postgres/pgdata"
	"github.com/pgctl/pgctl/system/process"
	"github.com/pgctl/pgctl/system/userfs"
)

// RepositoryFile returns the path of the file with which the instance's OS user opens a backup repository.
func (h *Handle) RepositoryFile(name model.RepositoryName) string {
	file := filepath.Join(h.Dir(), "repository")
	if name == model.SecondRepository {
		return OtherAccessFile(file)
	}
	return file
}

// OriginFile is like RepositoryFile for the source of a clone. The file exists only during the restore.
func (h *Handle) OriginFile() string { return filepath.Join(h.Dir(), "origin") }

// OtherAccessFile returns the counterpart of a RepositoryFile or OriginFile for the other repository. It exists only if
// there is one.
func OtherAccessFile(file string) string {
	if first, isSecond := strings.CutSuffix(file, secondSuffix); isSecond {
		return first
	}
	return file + secondSuffix
}

const secondSuffix = "-second"

// WriteRepositoryFile writes RepositoryFile, or removes it if access is nil. It fails with os.ErrNotExist if the
// instance has no directory yet.
func (h *Handle) WriteRepositoryFile(name model.RepositoryName, access []byte) error {
	if _, err := userfs.Own.Stat(h.Passfile()); err != nil {
		return err
	}
	return h.writeAccess(h.RepositoryFile(name), access)
}

// writeAccess is like provide, but safe for concurrent use: the jobs of an instance each write the file that they need.
func (h *Handle) writeAccess(file string, access []byte) error {
	if access == nil {
		return remove(userfs.Own, file)
	}
	if h.hasContents(file, access) {
		return nil
	}

	options := durable.Options{Owner: &durable.Owner{UID: h.uid, GID: h.gid}}
	return options.WriteFile(file, access) //nolint:forbidigo // in Dir, where the OS user can create no link
}

// RemoveRepositoryFiles removes both RepositoryFile, which only an incarnation in use needs. A missing file is no
// error.
func (i *Instance) RemoveRepositoryFiles() error {
	return removeAccess(i.RepositoryFile(model.FirstRepository))
}

func removeAccess(file string) error {
	return errors.Join(remove(userfs.Own, file), remove(userfs.Own, OtherAccessFile(file)))
}

// MaskFile is like OriginFile for the script that masks a clone.
func (h *Handle) MaskFile() string { return filepath.Join(h.Dir(), "mask") }

// EndFile is like OriginFile for the end of an archive that was still growing when the restore began.
func (h *Handle) EndFile() string { return filepath.Join(h.Dir(), "origin-end") }

// WriteEndFile writes EndFile atomically. It fails if the incarnation has no directory.
func (h *Handle) WriteEndFile(end []byte) error { return h.provide(h.EndFile(), end) }

// WriteOriginFiles writes the files of a restore, and removes those that it does not have. It attempts every file and
// joins the errors.
func (h *Handle) WriteOriginFiles(r Restore) error {
	return errors.Join(h.writeAccess(h.OriginFile(), r.Access), h.writeAccess(OtherAccessFile(h.OriginFile()), r.Other),
		h.writeAccess(h.MaskFile(), r.Mask))
}

// ConvertingFile exists in the directory of a Convert job while its tablespaces lie beside those of the old version.
const ConvertingFile = "pgctl_converting"

// removeRestoredTablespaces deletes the private directories that an incomplete restore has linked to, and the
// tablespaces that its recovery or pg_upgrade has created. Both need an unused place, so they would block a retry.
func (h *Handle) removeRestoredTablespaces(ctx context.Context) (err error) {
	links, _ := h.Files().Glob(filepath.Join(h.stagingDir(), pgdata.TablespaceDir, "*")) // well formed
	aliases, _ := h.Files().Glob(filepath.Join(h.stagingDir(), pgdata.TablespaceDir, pgdata.AliasDir, "*"))
	for _, link := range append(links, aliases...) {
		if target, _ := h.Files().Readlink(link); filepath.IsAbs(target) && target == h.privateDir(filepath.Dir(target)) {
			err = errors.Join(err, h.runAsOwner(context.WithoutCancel(ctx), []string{"rm", "-rf", target}))
		}
	}

	has := func(name string) bool { return h.Files().Exists(filepath.Join(h.stagingDir(), name)) }
	if has("recovery.signal") || has(ConvertingFile) {
		err = errors.Join(err, h.RemoveTablespaces(context.WithoutCancel(ctx), h.stagingDir()))
	}
	return err
}

// Restore describes the run of pgctl that restores a backup into its working directory.
type Restore struct {
	Access []byte // content of OriginFile
	Other  []byte // content of its OtherAccessFile, or nil
	Mask   []byte // content of MaskFile, or nil
	Args   []string
	Done   func()   // if not nil, it is called when the daemon no longer waits for the job
	Groups []uint32 // in which the job must be in order to read the repository
	Urgent bool     // clients are waiting, so its priority is not lowered
}

// Restore is like Init, but fills the data directory from a backup. It calls prepare unless the job is already running,
// and passes each line of the job's output to onLine. The job finds the files that an earlier one has left. It returns
// the error of prepare, that of the job (see process.ParseFailure), or else the job's last messages. A failed job's
// files are kept unless the disk is full.
//
// accept is called once the job has succeeded, and before its result becomes the data directory. If ctx ends meanwhile,
// the next call passes the job's output to onLine again.
func (i *Instance) Restore(
	ctx context.Context, prepare func() (Restore, error), onLine func([]byte), accept func() error,
) error {
	prepareIfRoom := func() (Restore, error) {
		if err := i.repeatSpaceFailure(); err != nil {
			return Restore{}, err
		}
		return prepare()
	}
	return i.runProgram(ctx, job{key: restoreKey, accept: accept}, prepareIfRoom, onLine)
}

// Stage is like Restore for an incarnation that is not assigned yet. The result is no data directory, so nothing can
// start it, until Restore collects it or, if it is that of a standby, AdoptStandby. To any other copy it is what an
// interrupted one has left.
func (h *Handle) Stage(
	ctx context.Context, standby bool, prepare func() (Restore, error), onLine func([]byte),
) error {
	j := job{key: restoreKey, staged: true}
	if standby {
		j.key = standbyKey
	}
	return h.runProgram(ctx, j, prepare, onLine)
}

// StagedStandby returns the last lines of the job with which Stage has restored a standby, or "" if there is none.
func (i *Instance) StagedStandby() string {
	s, _ := i.jobStatus() // the copy that follows reports the error
	if s.key != standbyKey || !s.succeeded || !i.canResumeCreation(s) {
		return ""
	}
	return s.tail
}

// AdoptStandby makes the StagedStandby the data directory. It returns model.CodeNotFound if there is none.
func (i *Instance) AdoptStandby(ctx context.Context) error {
	missing := func() (Restore, error) {
		return Restore{}, model.Errorf(model.CodeNotFound, "the restored data is gone")
	}
	return i.runProgram(ctx, job{key: standbyKey}, missing, func([]byte) {})
}

// Convert is like Restore for the job of a major upgrade, which always begins with an empty directory. What a failed
// job has written is removed.
func (i *Instance) Convert(ctx context.Context, r Restore) error {
	return i.runProgram(ctx, job{key: "convert"}, func() (Restore, error) { return r, nil }, func([]byte) {})
}

func (h *Handle) runProgram(ctx context.Context, j job, prepare func() (Restore, error), onLine func([]byte)) error {
	binary, err := os.Executable()
	if err != nil {
		return err
	}

	var r Restore
	j.dir = h.stagingDir()
	j.tool = "restore"
	j.binary = binary
	j.groups = func() []uint32 { return r.Groups }
	j.urgent = func() bool { return r.Urgent }

	arguments := func() (_ []string, err error) {
		r, err = prepare()
		if err != nil {
			return nil, err
		}
		return r.Args, h.WriteOriginFiles(r)
	}
	finish := func() error {
		if err := h.finishJob(ctx, j, &process.LineWriter{OnLine: onLine}); err != nil || j.accept == nil {
			return err
		}
		return j.accept()
	}

	err = h.createDataDir(ctx, j, arguments, finish)
	if r.Done != nil {
		r.Done()
	}

	if ctx.Err() != nil { // the job may still be running
		return err
	}
	return errors.Join(err, h.WriteOriginFiles(Restore{}), remove(userfs.Own, h.EndFile()))
}

// WorkDir names the working directory of a child job, beside the data directory.
type WorkDir string

// Working directories. Jobs in different ones may overlap.
const (
	ScratchDir  WorkDir = "scratch" // of backups
	DrainDir    WorkDir = "drain"   // of the job that archives an Outbox
	ScrubDir    WorkDir = "scrub"
	CheckDir    WorkDir = "check"   // of checks of the repository
	WitnessDir  WorkDir = "witness" // of the jobs that ask a repository for the end of its WAL
	ReadBackDir WorkDir = "read-back"
	RulesDir    WorkDir = "rules" // of checks of a bucket's rules
	// A job in RehearsalDir can also write to the directory PreparedDirName, which remains until RemoveUpgradeFiles.
	RehearsalDir WorkDir = "rehearsal"
	ObjectDir    WorkDir = "object"  // of the restore of a database or table
	CopyDir      WorkDir = "copy"    // of the copy of a migration
	ChangesDir   WorkDir = "changes" // a job there can also write to ChangesCache
)

// ChangesCache returns the directory in which jobs in ChangesDir leave what they have read. It goes with the instance.
func (h *Handle) ChangesCache() string { return filepath.Join(h.Dir(), "changes-cache") }

// ScriptDir returns the directory in which jobs in ObjectDir leave their SQL files. It goes with the instance.
func (h *Handle) ScriptDir() string { return filepath.Join(h.Dir(), "restore-sql") }

// For returns the variant of d for a job on a repository, so that jobs on different ones may overlap.
func (d WorkDir) For(name model.RepositoryName) WorkDir {
	if name == model.SecondRepository {
		return d + secondSuffix
	}
	return d
}

// workDirs maps the path of a working directory to a semaphore of one.
var workDirs sync.Map

// RunChild is process.RunChild as the instance's OS user. The working directory is empty, and is removed afterwards.
//
// It first waits for an earlier job in the same directory: the cleanup of a canceled one would kill its successor. If
// ctx is done meanwhile, it returns the cause. A failure of the cleanup is joined to the job's error.
func RunChild[Request, Update any](
	ctx context.Context, h *Handle, dir WorkDir, args []string, request Request, onUpdate func(Update),
) (latest Update, err error) {
	child := process.Child{
		Name:       h.Name + "." + string(dir),
		Args:       args,
		Env:        h.environment(),
		Dir:        filepath.Join(h.Dir(), string(dir)),
		Credential: h.credential,
	}

	entry, _ := workDirs.LoadOrStore(child.Dir, make(chan struct{}, 1))
	turn, _ := entry.(chan struct{})
	select {
	case turn <- struct{}{}:
		defer func() { <-turn }()
	case <-ctx.Done():
		return latest, context.Cause(ctx)
	}

	err = h.prepareWorkDir(ctx, dir)
	if err == nil {
		latest, err = process.RunChild(ctx, child, request, onUpdate)
	}
	return latest, errors.Join(err, h.RemoveWorkDir(ctx, dir))
}

// prepareWorkDir creates an empty working directory, and any other directory that its job writes to.
func (h *Handle) prepareWorkDir(ctx context.Context, dir WorkDir) error {
	if err := errors.Join(h.RemoveWorkDir(ctx, dir), h.mkdirOwned(filepath.Join(h.Dir(), string(dir)))); err != nil {
		return err
	}

	switch dir {
	case RehearsalDir:
		return h.mkdirOwned(filepath.Join(h.Dir(), PreparedDirName))
	case ObjectDir:
		return h.mkdirOwned(h.ScriptDir())
	case ChangesDir:
		return h.mkdirOwned(h.ChangesCache())
	default:
		return nil
	}
}

// RemoveWorkDir removes what RunChild has left under an earlier daemon, with any PostgreSQL that runs there. It fails
// if a process outlasts jobKillTimeout, but removes the files even then.
func (h *Handle) RemoveWorkDir(ctx context.Context, name WorkDir) (err error) {
	dir := filepath.Join(h.Dir(), string(name))
	if !userfs.Own.Exists(dir) {
		return nil
	}

	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), jobKillTimeout)
	defer cancel()

	// KillAll follows links. Once the directory is the daemon's, nobody can plant one to another cluster's data.
	if err := reclaim(dir); err != nil {
		return err
	}
	for _, sub := range []string{"", "pgdata", "pgdata.new"} {
		path := filepath.Join(dir, sub)
		if target, _ := userfs.Own.Readlink(path); target == "" {
			err = errors.Join(err, h.Processes.KillAll(ctx, path))
		}
	}
	return errors.Join(err, userfs.Own.RemoveAll(dir))
}
