package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/pgctl/pgctl/lab/harness"
	"github.com/pgctl/pgctl/node/api"
)

// fault is a failure that interrupts writes.
type fault struct {
	fresh  bool                                           // needs a newly created cluster
	waits  bool                                           // the writer waits for slow commits
	before func(context.Context, *world) error            // optional; runs before the writer starts
	strike func(context.Context, *world, situation) error // returns once the fault is in effect
	repair func(context.Context, *world, situation) error // optional; runs after writes resume
}

// faults maps names to faults. Power loss starts with a freeze, because the shared kernel would reset the
// connections of killed processes, whereas a powered-off host is silent.
var faults = map[string]fault{
	"switchover": {strike: switchOver},
	"postmaster": {fresh: true, strike: killPostmaster},
	"crash":      {before: crashOnce, strike: killPostmaster},
	"freeze":     {fresh: true, strike: freeze, repair: thaw},
	"stun":       {fresh: true, waits: true, strike: stun},
	"power":      {fresh: true, strike: freeze, repair: losePower},
	"both":       {fresh: true, before: leadRaftToo, strike: freeze, repair: losePower},
	"processes":  {fresh: true, strike: killHost, repair: start},
}

func switchOver(ctx context.Context, w *world, _ situation) error {
	_, err := w.pgctl(ctx, "", "switchover", w.cluster)
	return err
}

// killPostmaster kills the primary's postmaster, as the OOM killer would.
func killPostmaster(_ context.Context, w *world, s situation) error {
	w.crashed = true
	found, err := filepath.Glob(filepath.Join(w.dir, s.host, "data/instances", s.leader, "????????/pgdata/postmaster.pid"))
	if err != nil || len(found) != 1 {
		return fmt.Errorf("%d postmasters of %s: %w", len(found), s.leader, err)
	}
	text, err := os.ReadFile(found[0])
	if err != nil {
		return err
	}
	line, _, _ := strings.Cut(string(text), "\n")
	pid, err := strconv.Atoi(line)
	if err != nil {
		return err
	}
	return syscall.Kill(pid, syscall.SIGKILL)
}

// crashOnce makes the next crash the second one within ten minutes, which is restarted in place.
func crashOnce(ctx context.Context, w *world) error {
	if w.crashed {
		return nil
	}
	s, err := w.look(ctx)
	if err == nil {
		err = killPostmaster(ctx, w, s)
	}
	if err != nil {
		return err
	}
	return w.changed(ctx, s)
}

// moveToRaftLeader switches the primary over to the Raft leader's host.
func leadRaftToo(ctx context.Context, w *world) error {
	var servers []api.Server
	if err := w.ask(ctx, &servers, "servers"); err != nil {
		return err
	}
	s, err := w.look(ctx)
	if err != nil {
		return err
	}
	if host := harness.RaftLeader(servers); host != "" && host != s.host {
		_, err = w.pgctl(ctx, "", "switchover", w.cluster, "--to", s.instances[host], "--wait")
	}
	return err
}

func killHost(ctx context.Context, w *world, s situation) error {
	_, err := w.pgctl(ctx, "", "dev", "kill", s.host)
	return err
}

func start(ctx context.Context, w *world, s situation) error {
	_, err := w.pgctl(ctx, "", "dev", "start", s.host)
	return err
}

func losePower(ctx context.Context, w *world, s situation) error {
	return errors.Join(killHost(ctx, w, s), start(ctx, w, s))
}

// freeze stops all processes of the primary's host.
func freeze(_ context.Context, w *world, s situation) error {
	return w.signal(s.host, syscall.SIGSTOP)
}

// freezeBriefly freezes the primary's host for one second.
func stun(ctx context.Context, w *world, s situation) error {
	if err := freeze(ctx, w, s); err != nil {
		return err
	}
	return thaw(ctx, w, s)
}

// thaw resumes the frozen host after one more second.
func thaw(ctx context.Context, w *world, s situation) error {
	if err := harness.Sleep(ctx, time.Second); err != nil {
		return err
	}
	return w.signal(s.host, syscall.SIGCONT)
}

// signal sends sig to all processes of a host: the daemon and guard, found by their PID files, and every
// process whose working directory is under the host's directory.
func (w *world) signal(host string, sig syscall.Signal) error {
	folder := filepath.Join(w.dir, host)
	pids := map[int]bool{}
	files, err := filepath.Glob(filepath.Join(folder, "*.pid"))
	if err != nil {
		return err
	}
	for _, file := range files {
		var process struct{ PID int }
		if text, err := os.ReadFile(file); err == nil && json.Unmarshal(text, &process) == nil && process.PID > 0 {
			pids[process.PID] = true
		}
	}
	links, err := filepath.Glob("/proc/[1-9]*/cwd")
	if err != nil {
		return err
	}
	for _, link := range links {
		if cwd, err := os.Readlink(link); err == nil && strings.HasPrefix(cwd, folder+"/") {
			if pid, err := strconv.Atoi(strings.Split(link, "/")[2]); err == nil {
				pids[pid] = true
			}
		}
	}
	for pid := range pids {
		if err := syscall.Kill(pid, sig); err != nil && !errors.Is(err, syscall.ESRCH) {
			return err
		}
	}
	return nil
}
