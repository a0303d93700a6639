package control

import (
	"bytes"
	"context"
	"errors"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"syscall"
	"time"

	"github.com/pgctl/pgctl/provision/process"
)

// RepositoryFile returns the path of the file with which the instance's OS user opens its backup repository.
func (i *Instance) RepositoryFile() string { return filepath.Join(i.Dir(), "repository") }

// OriginFile is like RepositoryFile for the source of a clone. The file exists only during the restore.
func (i *Instance) OriginFile() string { return filepath.Join(i.Dir(), "origin") }

// WriteRepositoryFile writes RepositoryFile. It fails with os.ErrNotExist if the instance has no directory yet.
func (i *Instance) WriteRepositoryFile(access []byte) error {
	if _, err := os.Stat(i.Passfile()); err != nil {
		return err
	}
	_, err := i.write(i.RepositoryFile(), access)
	return err
}

// RemoveRepositoryFile removes RepositoryFile, which only an incarnation in use needs.
func (i *Instance) RemoveRepositoryFile() error { return remove(i.RepositoryFile()) }

// removeRestoredTablespaces deletes the private directories that an incomplete restore has linked to, and the
// tablespaces that its recovery has created. Recovery needs an unused location, so they would block a retry.
func (i *Instance) removeRestoredTablespaces(ctx context.Context) (err error) {
	links, _ := filepath.Glob(filepath.Join(i.stagingDir(), "pg_tblspc", "*")) // well formed
	for _, link := range links {
		if target, _ := os.Readlink(link); filepath.IsAbs(target) && target == i.privateDir(filepath.Dir(target)) {
			err = errors.Join(err, i.runAsOwner(context.WithoutCancel(ctx), []string{"rm", "-rf", target}))
		}
	}
	if exists(filepath.Join(i.stagingDir(), "recovery.signal")) {
		err = errors.Join(err, i.RemoveTablespaces(context.WithoutCancel(ctx), i.stagingDir()))
	}
	return err
}

// Restore describes the run of pgctl that restores a backup into its working directory.
type Restore struct {
	Access []byte // content of OriginFile
	Args   []string
	Groups []uint32 // in which the job must be in order to read the repository
	Urgent bool     // clients are waiting, so its priority is not lowered
}

// Restore is like Init, but fills the data directory from a backup. It calls prepare unless the job is already running,
// and passes each line of the job's output to onLine.
func (i *Instance) Restore(ctx context.Context, prepare func() (Restore, error), onLine func([]byte)) error {
	binary, err := os.Executable()
	if err != nil {
		return err
	}
	var r Restore
	j := job{key: "restore", dir: i.stagingDir(), tool: "restore", binary: binary}
	j.groups = func() []uint32 { return r.Groups }
	j.urgent = func() bool { return r.Urgent }
	err = i.createDataDir(ctx, j, func() (_ []string, err error) {
		if r, err = prepare(); err == nil {
			_, err = i.write(i.OriginFile(), r.Access)
		}
		return r.Args, err
	}, func() error { return i.finishJob(ctx, j, &lineWriter{onLine: onLine}) })
	if ctx.Err() != nil { // the job may still be running
		return err
	}
	return errors.Join(err, remove(i.OriginFile()))
}

// ScratchDir is the name of the working directory of RunPgctl.
const ScratchDir = "scratch"

// RunPgctl runs this program as the instance's OS user with a low priority, and passes each line of its output to
// onLine. Its working directory is empty, and is removed afterwards together with any processes in it. Calls for one
// instance must not overlap.
func (i *Instance) RunPgctl(ctx context.Context, input io.Reader, onLine func([]byte), args ...string) error {
	return i.runPgctlIn(ctx, filepath.Join(i.Dir(), ScratchDir), input, onLine, args)
}

// removeWorkDir removes a working directory of runPgctlIn, with the processes in it and in its data directories.
func (i *Instance) removeWorkDir(ctx context.Context, dir string) (err error) {
	if !exists(dir) {
		return nil
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), jobKillTimeout)
	defer cancel()
	for _, sub := range []string{"", "pgdata", "pgdata.new"} {
		err = errors.Join(err, i.Processes.KillAll(ctx, filepath.Join(dir, sub)))
	}
	return errors.Join(err, os.RemoveAll(dir))
}

func (i *Instance) runPgctlIn(
	ctx context.Context, dir string, input io.Reader, onLine func([]byte), args []string,
) (err error) {
	binary, err := os.Executable()
	if err != nil {
		return err
	}
	if err := errors.Join(i.removeWorkDir(ctx, dir), i.mkdirOwned(dir)); err != nil {
		return err
	}
	defer func() { err = errors.Join(err, i.removeWorkDir(ctx, dir)) }()
	cmd := exec.CommandContext(ctx, "nice", append([]string{"-n", strconv.Itoa(process.JobNice), binary}, args...)...)
	output := &lineWriter{onLine: onLine}
	cmd.Dir, cmd.Env, cmd.Stdin, cmd.Stdout, cmd.Stderr = dir, i.environment(), input, output, output
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true, Credential: i.credential}
	cmd.Cancel = func() error { return cmd.Process.Signal(syscall.SIGTERM) }
	cmd.WaitDelay = 2 * time.Second
	if sandbox, ok := i.Processes.(sandbox); ok && i.User != 0 {
		return sandbox.Run(ctx, cmd)
	}
	return cmd.Run()
}

// sandbox is implemented by Processes that can confine a command.
type sandbox interface {
	// Run is like cmd.Run for a command whose Stdout and Stderr are the same.
	Run(ctx context.Context, cmd *exec.Cmd) error
}

// maxLine limits the memory that a process of the instance's OS user can make the daemon use.
const maxLine = 16 << 20

// lineWriter calls onLine for each complete line.
type lineWriter struct {
	onLine  func([]byte)
	pending []byte
}

func (w *lineWriter) Write(p []byte) (int, error) {
	w.pending = append(w.pending, p...)
	for {
		line, rest, complete := bytes.Cut(w.pending, []byte("\n"))
		if !complete {
			break
		}
		w.onLine(line)
		w.pending = rest
	}
	if len(w.pending) > maxLine {
		return 0, errors.New("output line is too long")
	}
	return len(p), nil
}
