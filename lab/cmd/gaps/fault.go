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

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/lab/harness"
)

// fault is a failure that interrupts writes.
type fault struct {
	fresh            bool                                               // needs a newly created cluster
	longWriteTimeout bool                                               // the writer waits for slow commits
	prepare          func(context.Context, *playground) error           // optional; runs before the writer starts
	inject           func(context.Context, *playground, topology) error // returns once the fault is in effect
	repair           func(context.Context, *playground, topology) error // optional; runs after writes resume
}

// faults maps names to faults. Power loss starts with a freeze, because the shared kernel would reset the
// connections of killed processes, whereas a powered-off host is silent.
var faults = map[string]fault{
	"switchover": {inject: switchOver},
	"postmaster": {fresh: true, inject: killPostmaster},
	"crash":      {prepare: crashOnce, inject: killPostmaster},
	"freeze":     {fresh: true, inject: freeze, repair: thaw},
	"stun":       {fresh: true, longWriteTimeout: true, inject: freezeBriefly},
	"power":      {fresh: true, inject: freeze, repair: powerCycle},
	"both":       {fresh: true, prepare: moveToRaftLeader, inject: freeze, repair: powerCycle},
	"processes":  {fresh: true, inject: killHost, repair: startHost},
}

func switchOver(ctx context.Context, p *playground, _ topology) error {
	_, err := p.pgctl(ctx, "", "switchover", p.cluster, "--yes", "--wait=false")
	return err
}

// killPostmaster kills the primary's postmaster, as the OOM killer would.
func killPostmaster(_ context.Context, p *playground, s topology) error {
	p.crashed = true
	pattern := filepath.Join(p.dir, s.host, "data/instances", s.primary, "????????/pgdata/postmaster.pid")
	found, err := filepath.Glob(pattern)
	if err != nil || len(found) != 1 {
		return fmt.Errorf("%d postmasters of %s: %w", len(found), s.primary, err)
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
func crashOnce(ctx context.Context, p *playground) error {
	if p.crashed {
		return nil
	}

	s, err := p.observe(ctx)
	if err != nil {
		return err
	}
	if err := killPostmaster(ctx, p, s); err != nil {
		return err
	}
	return p.waitForNewEpoch(ctx, s)
}

// moveToRaftLeader switches the primary over to the Raft leader's host.
func moveToRaftLeader(ctx context.Context, p *playground) error {
	var servers api.Servers
	if err := p.getJSON(ctx, &servers, "system", "raft", "list"); err != nil {
		return err
	}
	s, err := p.observe(ctx)
	if err != nil {
		return err
	}

	if host := harness.RaftLeader(servers.Servers); host != "" && host != s.host {
		_, err = p.pgctl(ctx, "", "switchover", p.cluster, "--to", s.instances[host], "--yes")
	}
	return err
}

func killHost(ctx context.Context, p *playground, s topology) error {
	_, err := p.pgctl(ctx, "", "dev", "kill", s.host)
	return err
}

func startHost(ctx context.Context, p *playground, s topology) error {
	_, err := p.pgctl(ctx, "", "dev", "start", s.host)
	return err
}

func powerCycle(ctx context.Context, p *playground, s topology) error {
	return errors.Join(killHost(ctx, p, s), startHost(ctx, p, s))
}

// freeze stops all processes of the primary's host.
func freeze(_ context.Context, p *playground, s topology) error {
	return p.signal(s.host, syscall.SIGSTOP)
}

// freezeBriefly freezes the primary's host for one second.
func freezeBriefly(ctx context.Context, p *playground, s topology) error {
	if err := freeze(ctx, p, s); err != nil {
		return err
	}
	return thaw(ctx, p, s)
}

// thaw resumes the frozen host after one more second.
func thaw(ctx context.Context, p *playground, s topology) error {
	if err := harness.Sleep(ctx, time.Second); err != nil {
		return err
	}
	return p.signal(s.host, syscall.SIGCONT)
}

// signal sends sig to all processes of a host: the daemon and guard, found by their PID files, and every
// process whose working directory is under the host's directory.
func (p *playground) signal(host string, sig syscall.Signal) error {
	dir := filepath.Join(p.dir, host)
	pids := map[int]bool{}

	files, err := filepath.Glob(filepath.Join(dir, "*.pid"))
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
		if cwd, err := os.Readlink(link); err == nil && strings.HasPrefix(cwd, dir+"/") {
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
