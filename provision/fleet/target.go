package fleet

import (
	"cmp"
	"context"
	"fmt"
	"net"
	"slices"
	"strconv"
	"sync/atomic"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/provision"
	"github.com/pgctl/pgctl/provision/host"
)

// target is one host that an operation works on.
type target struct {
	entry    provision.HostEntry
	remote   atomic.Pointer[provision.Remote] // SSH connection; replaced after a reboot
	executor executor
	facts    *host.Facts       // result of the last inspection
	steps    []host.Step       // planned changes
	omitted  []model.Shortfall // the optional steps that have failed

	formerRoute   provision.Route // by which it was last reached; zero if unknown
	formerAddress string          // that it must leave; empty unless it is being renumbered
}

// executor runs requests on a host as root, either in this process or over SSH.
type executor interface {
	Execute(ctx context.Context, request host.Request) (host.Response, error)
	Close() error
}

// apiAddress returns the address of the host's REST API, which may be reachable only from the hosts.
func (t *target) apiAddress() string {
	return net.JoinHostPort(t.entry.Address, strconv.Itoa(APIPort))
}

func (t *target) dataDir() string { return cmp.Or(t.entry.DataDir, host.DefaultDataDir) }

// isRunning reports whether the daemon ran under the listed address when the host was inspected.
func (t *target) isRunning() bool {
	return t.facts.Units[host.DaemonUnit].Active && t.formerAddress == ""
}

// wrapError prefixes err with the host's name.
func (t *target) wrapError(err error) error { return fmt.Errorf("%s: %w", t.entry.Name, err) }

// connectHost uploads the binary to a host and starts it there as an executor.
func (f *fleet) connectHost(ctx context.Context, t *target) error {
	if f.SSH == nil {
		t.executor = &host.Executor{}
		return nil
	}

	remote, err := f.SSH.DialMoved(ctx, t.entry.SSH, t.formerRoute)
	if err != nil {
		return err
	}
	t.remote.Store(remote)

	platform, err := remote.Platform(ctx)
	if err != nil {
		return err
	}
	if platform != f.platform {
		return model.Errorf(model.CodeInvalid, "the host is %s, but the binary is for %s", platform, f.platform).
			WithHint("use --binary with a build for the host's platform").At("binary")
	}

	if err := remote.Upload(ctx, f.binary); err != nil {
		return err
	}
	started, err := f.SSH.StartExecutor(ctx, remote, f.binary)
	if err != nil {
		return err
	}
	t.executor = started
	return nil
}

// probePorts verifies that the host can reach the given ports. owner maps Port.String to a host name.
func (t *target) probePorts(ctx context.Context, ports []host.Port, owner map[string]string) error {
	if len(ports) == 0 {
		return nil
	}

	resp, err := t.executor.Execute(ctx, host.Request{Probe: ports})
	if err != nil {
		return err
	}
	for _, p := range ports {
		if reason := resp.Unreachable[p.String()]; reason != "" {
			return model.Errorf(model.CodeUnavailable, "cannot reach %s on %s: %s (%d of %d ports unreachable)",
				owner[p.String()], p, reason, len(resp.Unreachable), len(ports)).
				WithHint("open the ports between all hosts; see pgctl explain reference/ports")
		}
	}
	return nil
}

// applySteps executes a host's planned steps in order.
func (f *fleet) applySteps(ctx context.Context, t *target) error {
	for n, s := range t.steps {
		f.Progress("%s: %s (%d of %d)", t.entry.Name, s, n+1, len(t.steps))
		_, err := t.executor.Execute(ctx, host.Request{Do: &s})
		if err != nil && s.Kind == host.InstallPgBouncer && ctx.Err() == nil {
			f.Progress("%s: continuing without PgBouncer", t.entry.Name)
			t.omitted = append(t.omitted, model.Shortf(model.ShortMissing,
				"%s has no PgBouncer, so its clusters cannot have a pooler: %v", t.entry.Name, err).
				WithHint("install the package pgbouncer there, or run the command again"))
		} else if err != nil {
			return err
		}
	}
	return nil
}

// omissions returns the optional steps that have failed on any host.
func (f *fleet) omissions() (all []model.Shortfall) {
	for _, t := range f.targets {
		all = append(all, t.omitted...)
	}
	return all
}

// removePreviousBinary deletes the rollback binary of an earlier upgrade if this run installs a new one. It must run
// on all hosts before any is changed, so that a rollback reverts only the latest upgrade.
func (t *target) removePreviousBinary(ctx context.Context) error {
	installs := func(s host.Step) bool { return s.Kind == host.InstallBinary }
	if t.facts.PreviousSum == "" || !slices.ContainsFunc(t.steps, installs) {
		return nil
	}
	_, err := t.executor.Execute(ctx, host.Request{Do: &host.Step{Kind: host.RemovePreviousBinary}})
	return err
}
