package fleet

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/api/client"
	"github.com/pgctl/pgctl/internal/clock"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/provision/host"
)

const (
	bootTimeout  = 15 * time.Minute // for a host to boot, including its firmware
	asideTimeout = 30 * time.Second // for its standbys to leave the sync rules
)

// RebootOptions configures Reboot. All fields but Now and Force are required, as is Options.SSH.
type RebootOptions struct {
	Options
	Inventory *Inventory
	Hosts     []string               // names, in reboot order
	ShowPlan  func(RebootPlan) error // called once, before confirmation
	Now       bool                   // ignore the maintenance windows of the hosts' clusters
	Force     bool                   // accept that a cluster takes no writes while a host is down
}

// Reboot reboots hosts one at a time, switching over their primaries first. It stops if taking a host down would cost
// the Raft quorum or a cluster's writes, or if the clusters do not regain their previous health. It reboots no host
// while one of that host's clusters is outside its maintenance window.
//
// It returns CodeNotFound for a host that is not in the inventory, CodeRefused if a host is not safe to stop or the
// plan is not confirmed, and CodeUnavailable if a host does not come back. Another call reboots all its hosts again.
func Reboot(ctx context.Context, opts RebootOptions) error {
	f, err := openFleet(opts.Options, opts.Inventory.List)
	if err != nil {
		return err
	}
	defer f.close()

	chosen, err := f.selectTargets(opts.Hosts)
	if err != nil {
		return err
	}
	if err := f.forEach(ctx, f.targets, func(t *target) error { return f.connectHost(ctx, t) }); err != nil {
		return err
	}
	if _, err := f.connectAPI(ctx); err != nil {
		return err
	}

	var names []string
	for _, t := range chosen {
		names = append(names, t.entry.Name)
	}
	if err := f.checkWindows(ctx, names, opts.Now); err != nil {
		return err
	}
	plan, err := f.planReboot(ctx, names)
	if err != nil {
		return err
	}
	if err := cmp.Or(opts.ShowPlan(plan), plan.check(opts.Force)); err != nil {
		return err
	}
	if err := f.approve("reboot " + strings.Join(names, ", ") + ", one at a time"); err != nil || opts.DryRun {
		return err
	}

	for _, t := range chosen {
		if err := f.checkWindows(ctx, []string{t.entry.Name}, opts.Now); err != nil { // one may have closed meanwhile
			return t.wrapError(err)
		}
		if err := f.reboot(ctx, t, opts.Force); err != nil {
			return t.wrapError(err)
		}
	}
	return nil
}

// checkWindows returns an error if a cluster with an instance on one of the hosts is outside its maintenance window,
// unless now is set.
func (f *fleet) checkWindows(ctx context.Context, hosts []string, now bool) error {
	if now {
		return nil
	}

	list, err := f.api.Clusters(ctx, client.ReadOptions{})
	if err != nil {
		return err
	}
	affected := map[string]bool{}
	for _, c := range list.Clusters {
		affected[c.Name] = slices.ContainsFunc(c.Hosts, func(name string) bool { return slices.Contains(hosts, name) })
	}

	all, err := f.api.Statuses(ctx, client.ReadOptions{})
	for _, c := range all.Clusters {
		if wait := c.Maintenance.WindowWait(); wait != nil && affected[c.Name] {
			return windowError{wait.Err(c.Name)}
		}
	}
	return err
}

// selectTargets returns the named targets in order, without duplicates.
func (f *fleet) selectTargets(hosts []string) ([]*target, error) {
	if len(hosts) == 0 {
		return nil, model.Errorf(model.CodeInvalid, "no hosts specified").
			WithHint("usage: pgctl host reboot HOST...")
	}

	var chosen []*target
	for _, name := range hosts {
		i := slices.IndexFunc(f.targets, func(t *target) bool { return t.entry.Name == name })
		if i < 0 {
			return nil, hostNotListed(name)
		}
		if !slices.Contains(chosen, f.targets[i]) {
			chosen = append(chosen, f.targets[i])
		}
	}
	return chosen, nil
}

// reboot switches over a host's primaries, reboots it, and waits until its clusters are as healthy as before.
func (f *fleet) reboot(ctx context.Context, t *target, force bool) error {
	name := t.entry.Name
	before, err := f.api.Statuses(ctx, client.ReadOptions{})
	if err != nil {
		return err
	}
	plan, err := f.planReboot(ctx, []string{name}) // the previous reboot may have moved primaries here
	if err != nil {
		return err
	}
	if err := plan.check(force); err != nil {
		return err
	}

	for _, cluster := range plan.Primaries[name] {
		if err := f.switchOver(ctx, cluster); err != nil {
			return err
		}
		f.Progress("%s: the primary has left %s", cluster, name)

		// The former primary now starts as a standby, which would prolong the next switchover.
		switched := slices.DeleteFunc(slices.Clone(before.Clusters), func(c api.ClusterStatus) bool {
			return c.Name != cluster
		})
		if err := f.awaitHealth(ctx, switched); err != nil {
			return err
		}
	}
	if err := f.checkSafeToStop(ctx, name, func(api.ClusterLoss) bool { return !force }); err != nil {
		return err
	}

	if err := f.restartHost(ctx, t, plan.Stops[name]); err != nil {
		return err
	}
	if err := f.awaitRecovery(ctx, t, before.Clusters); err != nil {
		return err
	}
	f.Progress("%s is back", name)
	f.tally.rebooted++
	return nil
}

// beforeReboot is the request of each switchover. A host is finished even if a window closes meanwhile.
var beforeReboot = api.PromotionRequest{Now: true, Reboot: true}

func (f *fleet) switchOver(ctx context.Context, cluster string) error {
	out, err := f.api.Switchover(ctx, cluster, beforeReboot)
	if err == nil {
		_, err = f.recoveryWaiter().Operation(ctx, out.Operation)
	}
	return err
}

// awaitAside waits until no commit waits for a standby on a host, except in the clusters that stop. It gives up after
// asideTimeout, since commits then wait only until the standby is found to be gone.
func (f *fleet) awaitAside(ctx context.Context, host string, stops []RebootStop) error {
	list, err := f.api.Clusters(ctx, client.ReadOptions{})
	if err != nil {
		return err
	}

	waiting, cancel := context.WithTimeout(ctx, asideTimeout)
	defer cancel()
	for _, c := range list.Clusters {
		isStopping := slices.ContainsFunc(stops, func(s RebootStop) bool { return s.Cluster == c.Name })
		if isStopping || !slices.Contains(c.Hosts, host) || c.Health == api.LevelStopped {
			continue
		}
		_ = clock.Poll(waiting, 100*time.Millisecond, func() (bool, error) {
			detail, err := f.api.Cluster(waiting, c.Name, client.ReadOptions{})
			return err == nil && !waitsForHost(&detail, host), nil
		})
	}
	return ctx.Err()
}

// waitsForHost reports whether a sync rule that may be in effect names a standby on a host.
func waitsForHost(c *api.ClusterDetail, host string) bool {
	l := c.Leadership
	return l != nil && slices.ContainsFunc(c.Instances, func(i api.InstanceDetail) bool {
		return i.Host == host && (l.Rule.HasStandby(i.Incarnation) || l.EffectiveRule().HasStandby(i.Incarnation))
	})
}

// restartHost announces the reboot of a host, carries it out, and waits until the host is back.
func (f *fleet) restartHost(ctx context.Context, t *target, stops []RebootStop) error {
	resp, err := t.executor.Execute(ctx, host.Request{Inspect: &host.Query{}})
	if err != nil {
		return err
	}

	if _, err := f.api.PlanReboot(ctx, t.entry.Name, true); err != nil {
		return err
	}
	bootID := resp.Facts.BootID
	if err = f.awaitAside(ctx, t.entry.Name, stops); err == nil {
		f.Progress("%s: rebooting", t.entry.Name)
		_, err = t.executor.Execute(ctx, host.Request{Do: &host.Step{Kind: host.Reboot}})
	}
	if err != nil {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), maxContactAge)
		defer cancel()
		_, undone := f.api.PlanReboot(ctx, t.entry.Name, false)
		return errors.Join(err, undone)
	}

	err = retry(ctx, bootTimeout, time.Second, func(ctx context.Context) error { return f.reconnect(ctx, t, bootID) })
	if err == nil || ctx.Err() != nil {
		return ctx.Err()
	}
	return model.Errorf(model.CodeUnavailable, "not back after %s: %w", bootTimeout, err).
		WithHint("check the host's console; its clusters continue without it")
}

// reconnect replaces the connection to a host. It fails while the host is unreachable or still has the given boot ID.
func (f *fleet) reconnect(ctx context.Context, t *target, bootID string) error {
	old := t.remote.Load()
	oldExecutor := t.executor
	if err := f.connectHost(ctx, t); err != nil {
		return err
	}
	_ = oldExecutor.Close() // the reboot breaks both connections
	_ = old.Close()

	resp, err := t.executor.Execute(ctx, host.Request{Inspect: &host.Query{}})
	if err == nil && resp.Facts.BootID == bootID {
		err = model.Errorf(model.CodeUnavailable, "the host has not shut down yet")
	}
	return err
}
