package fleet

import (
	"cmp"
	"context"
	"slices"
	"strings"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/api/client"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/provision/effects"
	"github.com/pgctl/pgctl/provision/host"
	"github.com/pgctl/pgctl/raftstore/fsm"
)

// UpgradeOptions configures Upgrade. Inventory and ShowPlan are required.
type UpgradeOptions struct {
	Options
	Inventory *Inventory
	// Postgres upgrades the PostgreSQL packages within their major version, and PgBouncer, instead of pgctl.
	Postgres bool
	// Rollback restores the binary that the last upgrade replaced. It must not be combined with Postgres or Binary.
	Rollback bool
	// Now restarts the clusters without waiting for their maintenance windows.
	Now bool
	// Reboot, with Postgres, also reboots each host whose packages of any kind have changed since it booted.
	Reboot bool
	// Selector, with Postgres and without Reboot, restarts only the clusters that match; see package selector.
	Selector string
	// Force accepts that a cluster takes no writes during a reboot.
	Force bool
	// IgnoreSlots upgrades PostgreSQL even if that may lock out the consumers of logical replication slots.
	IgnoreSlots bool
	// ShowPlan is called once, before confirmation, with the hosts in the order in which they will be changed.
	ShowPlan func([]HostUpgrade) error
}

// HostUpgrade lists the changes that Upgrade will make to a host.
type HostUpgrade struct {
	Host   string      `json:"host"`
	Steps  []host.Step `json:"steps"` // empty if only its instances or poolers need a restart
	Reason string      `json:"reason,omitempty"`
	Reboot bool        `json:"reboot,omitempty"` // once all hosts have their packages
	// Stops are the clusters that the reboot stops, and Warnings says what else it costs.
	Stops    []RebootStop `json:"stops,omitempty"`
	Warnings []string     `json:"warnings,omitempty"`
	// Effects is what changes for the clusters and the installation once all hosts are upgraded. Only the last has it.
	Effects []effects.Effect `json:"effects,omitempty"`

	target *target
	level  int // the store level of the pgctl that the host will run; 0 in an upgrade of PostgreSQL
}

// Upgrade upgrades pgctl or PostgreSQL one host at a time. It stops if taking a host down would cost the Raft quorum,
// or if the clusters do not regain their previous health. A PostgreSQL upgrade ends with a rolling restart of the
// affected clusters.
//
// It returns CodeRefused for a downgrade, a rollback to a version that cannot read the store, a slot that the new
// release would lock out, a plan that is not confirmed, or a host that is not safe to stop. The hosts before a failure
// stay upgraded, and the next call continues. If only restarts that wait for a maintenance window remain, the error has
// the reason model.ErrPending.
func Upgrade(ctx context.Context, opts UpgradeOptions) error {
	f, err := openFleet(opts.Options, opts.Inventory.List)
	if err != nil {
		return err
	}
	defer f.close()

	unit, err := unitFile(host.DaemonUnit)
	if err != nil {
		return err
	}
	inspect := func(t *target) error {
		query := &host.Query{
			Units:    []string{host.GuardUnit, host.DaemonUnit},
			Files:    []string{unit.Path},
			Updates:  opts.Postgres && !t.entry.Witness,
			Rollback: opts.Rollback,

			NewPackages: opts.Reboot,
		}
		resp, err := t.executor.Execute(ctx, host.Request{Inspect: query})
		t.facts = resp.Facts
		return err
	}
	err = f.forEach(ctx, f.targets, func(t *target) error {
		if err := f.connectHost(ctx, t); err != nil {
			return err
		}
		return inspect(t)
	})
	if err != nil {
		return err
	}

	servers, err := f.connectAPI(ctx)
	if err != nil {
		return err
	}
	if err := f.selectClusters(ctx, opts); err != nil {
		return err
	}
	plan := upgradePlan(f.targets, servers, opts)
	for _, c := range plan {
		c.target.steps = c.Steps
	}

	if err := f.checkUpgrade(ctx, opts, plan); err != nil {
		return err
	}
	var reboots RebootPlan
	if opts.Postgres {
		reboots, err = f.addReboots(ctx, plan, opts.Now)
	} else {
		err = f.addEffects(ctx, plan)
	}
	if err != nil {
		return err
	}
	if err := cmp.Or(opts.ShowPlan(plan), reboots.check(opts.Force)); err != nil || len(plan) == 0 {
		return err
	}
	if err := f.approve("apply this plan"); err != nil || opts.DryRun {
		return err
	}

	if err := f.forEach(ctx, f.targets, func(t *target) error { return t.removePreviousBinary(ctx) }); err != nil {
		return err
	}
	if err := f.rollOut(ctx, plan); err != nil {
		return err
	}
	if opts.Postgres {
		return f.finishPatching(ctx, opts, plan, inspect)
	}

	// The systemd units are not upgraded, because a rolled-back binary might not run under newer ones.
	oldUnit := func(t *target) bool { return !t.facts.Packaged && t.facts.Files[unit.Path] != host.Sum(unit.Text) }
	if !opts.Rollback && slices.ContainsFunc(f.targets, oldUnit) {
		f.Progress("the systemd units are from another version; once no rollback is needed, run `pgctl up`")
	}
	return nil
}

// checkUpgrade runs the checks that precede any change.
func (f *fleet) checkUpgrade(ctx context.Context, opts UpgradeOptions, plan []HostUpgrade) error {
	if err := f.forEach(ctx, f.targets, func(t *target) error { return t.facts.CheckUpdates() }); err != nil {
		return err
	}

	if _, err := f.checkLevels(ctx, plan...); err != nil {
		return err
	}

	if err := f.checkExposed(ctx, opts.Now || !opts.Postgres); err != nil {
		return err
	}

	switch {
	case opts.Postgres && len(plan) > 0 && !opts.IgnoreSlots:
		return f.checkSlots(ctx)
	case !opts.Postgres && !opts.Rollback:
		return f.checkNoDowngrade(ctx)
	}
	return nil
}

// checkNoDowngrade refuses to install the running binary if a host supports a higher store level: an older server
// halts on Raft entries that it does not understand.
func (f *fleet) checkNoDowngrade(ctx context.Context) error {
	out, err := f.api.Hosts(ctx, client.ReadOptions{})
	if err != nil || f.Binary != "" {
		return err
	}

	for _, h := range out.Hosts {
		if h.Level > fsm.Level {
			return model.Errorf(model.CodeRefused,
				"%s runs pgctl %s, whose Raft log this version (%s) could not read",
				h.Name, h.Version, f.Version).
				WithHint("use that version; copy /usr/bin/pgctl from %s", h.Name)
		}
	}
	return nil
}

// upgradePlan returns the hosts to change in order: unreachable servers, agents, followers and finally the Raft
// leader, so that there is only one election.
func upgradePlan(targets []*target, servers []api.Server, opts UpgradeOptions) []HostUpgrade {
	postgres, rollback := opts.Postgres, opts.Rollback
	restart := []host.Step{{Kind: host.StartUnit, Unit: host.GuardUnit}, {Kind: host.StartUnit, Unit: host.DaemonUnit}}
	var plan []HostUpgrade
	for _, t := range targets {
		c := HostUpgrade{target: t, Host: t.entry.Name}
		c.Reboot = opts.Reboot && (t.facts.NewPackages || len(t.facts.Updates) > 0)
		switch f := t.facts; {
		case postgres && len(f.Updates) > 0:
			c.Steps = []host.Step{{Kind: host.UpgradePostgres}}
			c.Reason = strings.Join(f.Updates, ", ")
		case postgres && len(f.Outdated) > 0:
			c.Reason = "still running the previous version: " + strings.Join(f.Outdated, ", ")
		case postgres && len(f.OutdatedPoolers) > 0:
			c.Reason = "still running the previous PgBouncer: " + strings.Join(f.OutdatedPoolers, ", ")
		case c.Reboot:
			c.Reason = "its packages have changed since it booted"
		case postgres:
			continue
		case rollback && f.PreviousSum != "":
			c.Steps = append([]host.Step{{Kind: host.RestoreBinary}}, restart...)
		case !rollback && f.InstalledSum != f.RunningSum:
			c.Steps = slices.Concat(f.ModeRepairs(), []host.Step{{Kind: host.InstallBinary}}, restart)
		case f.Units[host.GuardUnit].Stale || f.Units[host.DaemonUnit].Stale:
			c.Steps = restart
			c.Reason = "resuming an interrupted upgrade"
		default:
			continue
		}

		if rollback {
			c.level = max(t.facts.RollbackLevel, 1)
		} else if !postgres {
			c.level = max(t.facts.RunningLevel, 1)
		}
		plan = append(plan, c)
	}

	rank := func(c HostUpgrade) int {
		i := slices.IndexFunc(servers, func(s api.Server) bool { return s.Name == c.Host })
		switch {
		case i < 0:
			return 0
		case !isReachable(servers[i]): // the others cannot be stopped until it is back
			return -1
		case servers[i].Role != "leader":
			return 1
		}
		return 2
	}
	slices.SortStableFunc(plan, func(a, b HostUpgrade) int { return cmp.Compare(rank(a), rank(b)) })
	return plan
}

// rollOut applies the plan one host at a time and stops at the first failure or health regression.
func (f *fleet) rollOut(ctx context.Context, plan []HostUpgrade) error {
	before, err := f.api.Statuses(ctx, client.ReadOptions{})
	if err != nil {
		return err
	}
	upgradeHost := func(c HostUpgrade) error {
		if err := f.checkSafeToStop(ctx, c.Host, nil); err != nil { // PostgreSQL keeps running
			return err
		}
		if err := f.reserveLevel(ctx, c); err != nil {
			return err
		}
		if err := f.applySteps(ctx, c.target); err != nil {
			return err
		}
		return f.awaitRecovery(ctx, c.target, before.Clusters)
	}

	plan = slices.DeleteFunc(slices.Clone(plan), func(c HostUpgrade) bool { return len(c.Steps) == 0 })
	for n, c := range plan {
		f.Progress("%s (%d of %d)", c.Host, n+1, len(plan))
		if err := upgradeHost(c); err != nil {
			f.Progress("stopped: %d of %d hosts were not changed", len(plan)-n-1, len(plan))
			return c.target.wrapError(err)
		}
	}
	return nil
}
