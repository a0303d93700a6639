package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"syscall"
	"time"

	"github.com/pgctl/pgctl/internal/writer"
	"github.com/pgctl/pgctl/lab/harness"
	"github.com/pgctl/pgctl/lab/hosts"
	"github.com/pgctl/pgctl/lab/scenario"
)

const (
	recoveryTimeout = 3 * time.Minute  // for the cluster to become healthy after a fault
	logTimeout      = 10 * time.Second // for reading the logs of one host
)

// writerConfig has short timeouts so that the write gap measures the cluster, not the client.
var writerConfig = writer.Config{
	Connections: 4, Interval: 5 * time.Millisecond, ConnectTimeout: 250 * time.Millisecond, WriteTimeout: time.Second,
}

// system is an HA solution under test. It runs three instances on the data hosts, and commits wait for one of
// the two standbys.
type system interface {
	// waitHealthy waits until the primary and both standbys are running and replicating.
	waitHealthy(context.Context) error
	dsn(context.Context) (string, error)
	// primary returns the primary's host and a shell glob for its data directory.
	primary(context.Context) (hosts.Host, string, error)
	// consensusLeader returns the host of the Raft leader, etcd leader or monitor.
	consensusLeader(context.Context) (hosts.Host, error)
	// switchover requests a switchover and may return before it completes.
	switchover(ctx context.Context, primary hosts.Host) error
	// unit returns the systemd unit of the daemon that manages an instance.
	unit() string
	// failoverStats returns the system's own measurements of the last run.
	failoverStats(context.Context) (scenario.FailoverStats, error)
	close()
}

// bench runs one system in a dedicated lab.
type bench struct {
	options
	name   string
	sites  []int      // number of hosts in each data center
	lab    *hosts.Lab // nil while the lab is down
	system system
}

// runFault measures f once. It discards the lab if the run failed or left state that would affect the next
// run, such as pgctl's per-host detection timeouts.
func (b *bench) runFault(ctx context.Context, f fault) result {
	r := result{System: b.name, Fault: f.name, At: time.Now()}
	err := b.up(ctx)
	if err == nil {
		err = b.measure(ctx, f, &r)
	}
	var after scenario.FailoverStats
	if err == nil {
		after, err = b.system.failoverStats(ctx)
	}
	if r.Moved {
		r.Durations = after.Durations
	}

	missedTarget := b.name == pgctlName && r.Gap > f.target.median
	if ctx.Err() == nil && (err != nil || missedTarget) {
		err = errors.Join(err, b.saveLogs(ctx, r))
	}
	if err != nil || (f.needsNewLab && b.name == pgctlName) {
		err = errors.Join(err, b.down())
	}
	if err != nil {
		r.Failure = err.Error()
	}
	return r
}

func (b *bench) measure(ctx context.Context, f fault, r *result) error {
	if err := b.system.waitHealthy(ctx); err != nil {
		return fmt.Errorf("before the fault: %w", err)
	}
	syscall.Sync() // flush setup writes, which would otherwise slow the shared disk during the run
	s, err := b.topology(ctx)
	if err != nil {
		return err
	}

	config := writerConfig
	config.Dial = b.lab.Dial
	config.DSN, err = b.system.dsn(ctx)
	if err != nil {
		return err
	}
	starting, cancel := context.WithTimeout(ctx, b.timeout)
	defer cancel()
	client, err := writer.Start(starting, config)
	if err != nil {
		return err
	}

	failure := b.injectAndHeal(ctx, f, s, client, r)
	if failure != nil {
		failure = errors.Join(failure, client.Failure())
	}

	report := client.Stop()
	missing, err := client.Missing(ctx)
	r.Gap = report.LongestGap
	r.Rows = report.Acknowledged
	r.Lost = len(missing)
	r.SplitBrain = report.SplitBrain
	r.GapBegan = report.GapBegan
	if err := errors.Join(failure, err); err != nil {
		return err
	}

	now, _, err := b.system.primary(ctx)
	r.Moved = now.Name != s.primary.Name
	return err
}

// saveLogs saves the logs of every host in the -evidence directory, if one is set.
func (b *bench) saveLogs(ctx context.Context, r result) error {
	if b.logDir == "" || b.lab == nil {
		return nil
	}

	dir := filepath.Join(b.logDir, fmt.Sprintf("%s-%s-%d", r.System, r.Fault, r.At.Unix()))
	failures := []error{os.MkdirAll(dir, 0o755)}
	for _, h := range b.lab.Hosts() {
		timeoutCtx, cancel := context.WithTimeout(ctx, logTimeout)
		output, err := b.lab.Exec(timeoutCtx, h, "sh", "-c",
			"journalctl --no-pager -o short-iso-precise -n 3000; ps axf; "+
				"tail -n 200 /var/lib/pgctl/postgres/log/* /var/lib/pgctl/instances/*/*/log/*")
		cancel()
		if err != nil { // the host is off, or a log directory does not exist
			output += err.Error() + "\n"
		}
		failures = append(failures, os.WriteFile(filepath.Join(dir, h.Name+".log"), []byte(output), 0o644))
	}
	return errors.Join(failures...)
}

func (b *bench) topology(ctx context.Context) (s topology, err error) {
	s.primary, s.data, err = b.system.primary(ctx)
	if err != nil {
		return s, err
	}

	for _, h := range b.lab.Hosts() {
		if h.Server {
			s.servers = append(s.servers, h)
		} else if h.Name != s.primary.Name {
			s.standbys = append(s.standbys, h)
		}
	}

	s.consensusLeader, err = b.system.consensusLeader(ctx)
	return s, err
}

// injectAndHeal injects f, ends it once writes resume, and waits until the cluster is healthy.
func (b *bench) injectAndHeal(ctx context.Context, f fault, s topology, client *writer.Writer, r *result) error {
	if err := harness.WaitForWrites(ctx, client, b.timeout); err != nil {
		return err
	}

	began := time.Now()
	if err := f.inject(ctx, b, s); err != nil {
		return err
	}
	timeout := b.timeout
	if f.duration > 0 {
		timeout = f.duration
	}
	r.Blocked = harness.WaitForWrites(ctx, client, timeout) != nil
	if err := harness.Sleep(ctx, time.Until(began.Add(f.duration))); err != nil {
		return err
	}

	healed := time.Now()
	if err := b.heal(ctx); err != nil {
		return err
	}
	if err := harness.WaitForWrites(ctx, client, recoveryTimeout); err != nil {
		return err
	}
	if err := b.system.waitHealthy(ctx); err != nil {
		return err
	}
	r.Recovery = time.Since(healed)

	return harness.WaitForWrites(ctx, client, b.timeout)
}

// heal ends all faults and powers on all hosts.
func (b *bench) heal(ctx context.Context) error {
	if err := b.lab.Heal(ctx); err != nil {
		return err
	}
	for _, h := range b.lab.Hosts() {
		if err := b.lab.Start(ctx, h); err != nil {
			return err
		}
	}
	return nil
}

// up creates the lab and sets up the system, unless they are already running.
func (b *bench) up(ctx context.Context) error {
	if b.lab != nil {
		return nil
	}
	if err := b.remove(); err != nil { // left by a killed run
		return err
	}

	self, err := os.Executable()
	if err != nil {
		return err
	}
	b.lab, err = hosts.Up(ctx, hosts.Config{Name: b.labName, Sites: b.sites, Packages: hosts.PeerPackages},
		hosts.Binaries{Pgctl: b.pgctl, Router: []string{self, "route", b.labName}}, logf)
	if err != nil {
		return err
	}

	b.system, err = newSystem(ctx, b.name, b.lab)
	return err
}

// down removes the lab. It takes no context because it must also run after cancellation.
func (b *bench) down() error {
	if b.system != nil {
		b.system.close()
	}
	b.lab = nil
	b.system = nil
	return b.remove()
}

func (b *bench) remove() error { return hosts.Remove(context.Background(), b.labName) }
