package dev

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/pgctl/pgctl/backup/relay"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/postgres/pooler"
	"github.com/pgctl/pgctl/provision/config"
	"github.com/pgctl/pgctl/system/process"
)

const (
	daemonStopTimeout   = 10 * time.Second // grace period before SIGKILL
	postgresStopTimeout = 15 * time.Second // grace period before SIGKILL
	killTimeout         = 10 * time.Second
	pollInterval        = 20 * time.Millisecond
)

// Process identifies a process by PID and start time, so that a reused PID is never signaled.
type Process struct {
	PID     int    `json:"pid"`
	Started uint64 `json:"started"` // clock ticks since boot
}

func (d Process) alive() bool { return process.Local{}.Alive(d.PID, d.Started) }

// signal sends s to the process. It is not an error if the process has exited.
func (d Process) signal(s syscall.Signal) error {
	if err := (process.Local{}).Signal(d.PID, d.Started, s); !errors.Is(err, os.ErrProcessDone) {
		return err
	}
	return nil
}

// Daemon returns the host's daemon process and whether it is running.
func (h Host) Daemon() (Process, bool) { return runningProcess(h.pidFile()) }

// NeedsStart reports whether Start would start a process.
func (h Host) NeedsStart() bool {
	_, daemon := h.Daemon()
	_, guard := h.Guard()
	return !daemon || !guard
}

// HasProcesses reports whether the host's daemon, its guard or any PostgreSQL process may be running.
func (h Host) HasProcesses() bool {
	_, daemon := h.Daemon()
	_, guard := h.Guard()
	dirs, err := workDirs(h.dataDir())
	return daemon || guard || len(dirs) > 0 || err != nil
}

// startDaemon starts the host's daemon unless it is running.
func (h Host) startDaemon(command []string) error {
	return h.launch(append(slices.Clone(command), h.configFile()), h.pidFile())
}

// Start starts the host's daemon and guard as detached processes. For command, see DaemonCommand. It fails if a process
// cannot be started or its PID file written. The daemon may then run without its guard; another call starts only what
// is missing.
func (h Host) Start(command []string) error {
	if err := h.startDaemon(command); err != nil {
		return err
	}
	return h.startGuard(command)
}

// DaemonCommand returns the command line that runs this binary as a daemon, without the final argument, the
// path of the configuration file. It fails only if os.Executable does.
func DaemonCommand() ([]string, error) {
	self, err := os.Executable()
	if err != nil {
		return nil, err
	}
	return []string{self, "daemon", "--config"}, nil
}

// stop signals the host's daemon or guard, if it is running, and waits for it to exit.
func (h Host) stop(ctx context.Context, what, pidFile string, signal syscall.Signal) error {
	id, running := runningProcess(pidFile)
	if !running {
		return nil
	}
	if err := terminate(ctx, id, signal, daemonStopTimeout); err != nil {
		return fmt.Errorf("stop the %s of %s: %w", what, h.Name, err)
	}
	return nil
}

// terminate signals a process and waits for it to exit, sending SIGKILL after the grace period.
func terminate(ctx context.Context, id Process, signal syscall.Signal, grace time.Duration) error {
	if err := id.signal(signal); err != nil {
		return err
	}
	graceCtx, cancel := context.WithTimeout(ctx, grace)
	defer cancel()
	if poll(graceCtx, func() bool { return !id.alive() }) {
		return nil
	}

	if err := id.signal(syscall.SIGKILL); err != nil {
		return err
	}
	// Wait even if ctx is done: a killed process exits quickly.
	killed, cancel := context.WithTimeout(context.WithoutCancel(ctx), killTimeout)
	defer cancel()
	if !poll(killed, func() bool { return !id.alive() }) {
		return fmt.Errorf("process %d is still running after SIGKILL", id.PID)
	}
	return nil
}

// poll waits until ok returns true or ctx is done, and returns the last result of ok.
func poll(ctx context.Context, ok func() bool) bool {
	for !ok() {
		select {
		case <-ctx.Done():
			return ok()
		case <-time.After(pollInterval):
		}
	}
	return true
}

// workDirs returns the working directories below dir of running PostgreSQL binaries and jobs, that is, the data
// directories in use.
func workDirs(dir string) (map[string]bool, error) {
	resolved, err := filepath.EvalSymlinks(dir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	processes, err := filepath.Glob("/proc/[1-9]*")
	if err != nil {
		return nil, err
	}

	found := map[string]bool{}
	for _, proc := range processes {
		cwd, err1 := os.Readlink(proc + "/cwd")
		exe, err2 := os.Readlink(proc + "/exe")
		if err1 != nil || err2 != nil {
			continue // exited, or owned by another user
		}

		binary := strings.TrimSuffix(filepath.Base(exe), " (deleted)")
		cwd = strings.TrimSuffix(cwd, " (deleted)")
		if strings.HasPrefix(cwd, resolved+"/") && (slices.Contains(postgresBinaries, binary) || isJob(proc)) {
			found[cwd] = true
		}
	}
	return found, nil
}

// isJob takes the directory of a process in /proc.
func isJob(proc string) bool {
	pid, err := strconv.Atoi(filepath.Base(proc))
	return err == nil && slices.Contains(process.Local{}.Environment(pid), process.JobMarker)
}

var postgresBinaries = []string{"postgres", "initdb", "pg_basebackup", "pg_rewind", "pg_upgrade"}

// Kill simulates a host failure by sending SIGKILL to the daemon, the guard, all jobs and PostgreSQL. It fails if a
// process cannot be signaled or does not exit in time, and may be repeated.
func (h Host) Kill(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, killTimeout)
	defer cancel()

	if err := h.stop(ctx, "daemon", h.pidFile(), syscall.SIGKILL); err != nil {
		return err
	}
	if err := h.stop(ctx, "guard", h.guardPIDFile(), syscall.SIGKILL); err != nil {
		return err
	}
	return errors.Join(h.killPostgres(ctx), h.stopPoolers(ctx), h.stopRelay(ctx))
}

func (h Host) stopRelay(ctx context.Context) error {
	return relay.Place{Socket: (&config.Daemon{SocketDir: h.socketDir()}).RelaySocket()}.Stop(ctx)
}

// stopPoolers ends the host's PgBouncer processes at once and removes their files, as a reboot would.
func (h Host) stopPoolers(ctx context.Context) (err error) {
	host := pooler.Host{RunDir: (&config.Daemon{SocketDir: h.socketDir()}).PoolerDir()}
	for _, port := range host.Ports() {
		err = errors.Join(err, pooler.Process{Host: host, Port: port}.Remove(ctx))
	}
	return err
}

func (h Host) killPostgres(ctx context.Context) error {
	for {
		dirs, err := workDirs(h.dataDir())
		if err != nil || len(dirs) == 0 {
			return err
		}

		for dir := range dirs {
			if err := (process.Local{}).KillAll(ctx, dir); err != nil {
				return err
			}
		}
		if ctx.Err() != nil {
			return model.Errorf(model.CodeUnavailable, "processes are still running in %s", h.dataDir())
		}
	}
}

// Postmasters returns the host's running postmaster processes. It fails if the host's data directory exists but its
// path cannot be resolved.
func (h Host) Postmasters() ([]Process, error) {
	dirs, err := workDirs(h.dataDir())
	if err != nil {
		return nil, err
	}

	var all []Process
	for dir := range dirs {
		if pid, started, _, running := (process.Local{}).Find(dir); running {
			all = append(all, Process{PID: pid, Started: started})
		}
	}
	return all, nil
}

// Stop shuts the playground down. Daemons stop first so that they restart nothing. All instances are then
// signaled together, because a primary waits for its standbys to receive its WAL. Guards stop last so that
// leases are enforced until the end. Stop continues past a process that it cannot end, and returns all such errors
// joined.
func (p *Playground) Stop(ctx context.Context, progress ProgressFunc) error {
	var errs []error
	for _, h := range p.Hosts() {
		if _, running := h.Daemon(); running {
			progress("%s: stopping the daemon", h.Name)
			errs = append(errs, h.stop(ctx, "daemon", h.pidFile(), syscall.SIGTERM))
		}
	}

	var all []Process
	for _, h := range p.Hosts() {
		ids, err := h.Postmasters()
		errs = append(errs, err)
		all = append(all, ids...)
	}
	if len(all) > 0 {
		progress("stopping %d PostgreSQL instances", len(all))
	}
	for _, id := range all {
		errs = append(errs, id.signal(syscall.SIGINT))
	}

	graceCtx, cancel := context.WithTimeout(ctx, postgresStopTimeout)
	defer cancel()
	poll(graceCtx, func() bool { return !slices.ContainsFunc(all, Process.alive) })

	last, cancelLast := context.WithTimeout(context.WithoutCancel(ctx), killTimeout)
	defer cancelLast()
	for _, h := range p.Hosts() {
		errs = append(errs, h.killPostgres(last), h.stopPoolers(last), h.stopRelay(last),
			h.stop(last, "guard", h.guardPIDFile(), syscall.SIGTERM))
	}
	return errors.Join(errs...)
}

// runningProcess returns the process recorded in pidFile and whether it is still running.
func runningProcess(pidFile string) (Process, bool) {
	text, err := os.ReadFile(pidFile)
	if err != nil {
		return Process{}, false
	}
	var id Process
	if json.Unmarshal(text, &id) != nil || id.PID <= 0 || !id.alive() {
		return Process{}, false
	}
	return id, true
}

// launch starts a detached process and records it in pidFile, unless the recorded one is running.
func (h Host) launch(command []string, pidFile string, env ...string) error {
	if _, running := runningProcess(pidFile); running {
		return nil
	}

	// A container or a CI runner may pass on systemd's socket, and the daemon would then take itself for a service.
	env = append(env, "NOTIFY_SOCKET=")
	local := process.Local{TimerSlack: time.Millisecond}
	pid, started, err := local.Start(context.Background(),
		command[0], command[1:], append(os.Environ(), env...), h.Dir, h.logFile(), nil)
	if err != nil {
		return err
	}

	id := Process{PID: pid, Started: started}
	text, err := json.Marshal(id)
	if err == nil {
		err = os.WriteFile(pidFile, append(text, '\n'), 0o644)
	}
	if err != nil {
		return errors.Join(err, id.signal(syscall.SIGKILL)) // without a PID file it could not be stopped later
	}
	return nil
}
