package member

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"syscall"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/prometheus/procfs"

	"github.com/pgctl/pgctl/postgres/control"
	"github.com/pgctl/pgctl/system/process"
)

// archiverGrace is how long a shutdown waits for archive_command. What is left stays in pg_wal, marked as ready.
const archiverGrace = time.Second

var processes process.Local

func (j *job) isRunning() bool {
	_, _, _, running := j.User.Postmaster(j.self.DataDir)
	return running
}

// postmasterArguments returns the options with which the running server was started.
func (j *job) postmasterArguments() ([]string, error) {
	pid, _, _, running := j.User.Postmaster(j.self.DataDir)
	if !running {
		return nil, fmt.Errorf("no server runs in %s", j.self.DataDir)
	}
	postmaster, err := procfs.NewProc(pid)
	if err != nil {
		return nil, err
	}

	line, err := postmaster.CmdLine()
	if len(line) == 0 {
		return nil, err
	}
	return line[1:], err
}

func (j *job) checkNotStopping() error {
	if _, _, status, _ := j.User.Postmaster(j.self.DataDir); control.State(status) == control.Stopping {
		return errNotYet
	}
	return nil
}

// beginShutdown asks for a fast shutdown.
func (j *job) beginShutdown(ctx context.Context) error {
	pid, started, _, running := j.User.Postmaster(j.self.DataDir)
	if !running {
		return nil
	}

	// A shutdown waits until each logical consumer has confirmed all WAL, which one may never do. They lose nothing.
	_ = j.withSession(ctx, func(conn *pgx.Conn) error { // fails if the shutdown has begun
		_, err := conn.Exec(ctx, "select pg_terminate_backend(active_pid) from pg_replication_slots where database > ''")
		return err
	})

	if err := processes.Signal(pid, started, syscall.SIGINT); !errors.Is(err, os.ErrProcessDone) {
		return err
	}
	return nil
}

// awaitShutdown notes the last checkpoint. It fails unless the server has stopped cleanly, in its role and on the
// planned timeline.
func (j *job) awaitShutdown(ctx context.Context) error {
	began := time.Now()
	err := await(ctx, "PostgreSQL to shut down", func() error {
		postmaster, _, _, running := j.User.Postmaster(j.self.DataDir)
		if !running {
			return nil
		}
		data, err := control.ReadControlDataAs(ctx, j.User.Credential, j.Bin, j.self.DataDir)
		if err == nil && data.Clean() && time.Since(began) > archiverGrace {
			processes.TerminateArchiverOf(postmaster)
		}
		return errNotYet
	})
	if err != nil {
		return err
	}

	data, err := control.ReadControlDataAs(ctx, j.User.Credential, j.Bin, j.self.DataDir)
	if err != nil {
		return err
	}
	wasPrimary := data.State == "shut down"
	if !data.Clean() || wasPrimary != j.isPrimary || data.Timeline > j.Cluster.Status.FormerOwner.Timeline {
		return fmt.Errorf("PostgreSQL has stopped in the unexpected state %q, on timeline %d", data.State, data.Timeline)
	}
	j.result.Checkpoint = data.Checkpoint
	return nil
}

// startPostmaster starts the member outside pgctl, until it is stopped or the host reboots.
func (j *job) startPostmaster(ctx context.Context, arguments []string) error {
	if err := j.User.CheckOwns(j.self.DataDir); err != nil {
		return err
	}
	command := append([]string{filepath.Join(j.Bin, "postgres")}, arguments...)
	command = append(command, "-D", j.self.DataDir)

	if j.Units {
		options := []string{
			"--collect",
			"--description=PostgreSQL in " + j.self.DataDir,
			"--uid=" + strconv.Itoa(int(j.User.ID())),
			"--property=NoNewPrivileges=yes",
			"--property=KillMode=mixed",
			"--property=KillSignal=SIGINT",
			"--property=OOMPolicy=continue",
			"--",
		}
		return run(ctx, "systemd-run", append(options, command...)...)
	}

	detached := exec.CommandContext(context.WithoutCancel(ctx), command[0], command[1:]...)
	detached.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
	return j.User.Start(detached)
}
