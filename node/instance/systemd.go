package instance

import (
	"context"
	"os"
	"os/user"
	"syscall"

	"github.com/pgctl/pgctl/node/model"
	"github.com/pgctl/pgctl/provision/postgres/control"
	"github.com/pgctl/pgctl/provision/process"
	"github.com/pgctl/pgctl/provision/systemd"
)

// IsService says whether systemd runs this daemon, and lets it start units: then each server has one of its own. A daemon
// in the foreground, a playground's or a test's starts plain processes. Both find what the other has started.
func IsService() bool { return os.Getenv("NOTIFY_SOCKET") != "" && os.Getuid() == 0 }

// unitProcesses start the server of an instance as a unit of systemd. A server that runs is a process like any other.
type unitProcesses struct {
	process.Local
	instance  string
	resources func() model.Resources
}

// Start starts the server in the instance's unit.
func (u unitProcesses) Start(
	ctx context.Context, path string, args, env []string, dir, log string, as *syscall.Credential,
) (pid int, started uint64, err error) {
	out, err := process.OpenLog(log, as)
	if err != nil {
		return 0, 0, err
	}
	defer func() { _ = out.Close() }() // nothing of ours was written
	pid, err = systemd.Start(ctx, u.instance, systemd.Program{Path: path, Args: args, Env: env, Dir: dir, Output: out, As: as}, u.resources())
	return pid, process.Started(pid), err
}

// processes are what this instance's server is started and found by.
func (s *localServer) processes() control.Processes {
	if !s.deps.Units {
		return process.Local{}
	}
	return unitProcesses{instance: s.self.Name, resources: s.resources}
}

// resources are what the declaration lets this instance use.
func (s *localServer) resources() model.Resources {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.cluster.Spec.Resources
}

// limit lets a running server use what is declared now. One that an older daemon started has no unit: its next start
// brings it about.
func (s *localServer) limit(ctx context.Context) {
	wanted := s.resources()
	if !s.deps.Units || s.tended.limited != nil && *s.tended.limited == wanted {
		return
	}
	if err := systemd.Limit(ctx, s.self.Name, wanted); err != nil && model.CodeOf(err) != model.CodeNotFound {
		_ = s.complain("instance.resources", err) // the rest of the upkeep does not wait for it
		return
	}
	s.tended.limited = &wanted
}

// DaemonUser is the user as whom this program runs.
func DaemonUser() string {
	if u, err := user.Current(); err == nil {
		return u.Username
	}
	return "root"
}
