package fleet

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/dustin/go-humanize/english"

	"github.com/pgctl/pgctl/api/client"
	"github.com/pgctl/pgctl/model"
)

// What is left to do follows from the state of the hosts, so another run continues where one was interrupted.

// tally counts what an upgrade of PostgreSQL has done, and what it has left.
type tally struct {
	upgraded, rebooted int      // hosts
	restarted          int      // clusters
	postponed          []string // clusters with a restart that waits for their maintenance window
	unrebooted         []string // hosts with a cluster that is outside its maintenance window

	rollout model.FleetRollout // that restarts the clusters, if it has a name
}

// String returns the summary.
func (t tally) String() string {
	return fmt.Sprintf("upgraded the packages of %s, rebooted %s, and restarted %s",
		english.Plural(t.upgraded, "host", ""), english.Plural(t.rebooted, "host", ""),
		english.Plural(t.restarted, "cluster", ""))
}

// pending returns an error with model.ErrPending if something is left.
func (t tally) pending() error {
	slices.Sort(t.postponed)
	clusters := strings.Join(slices.Compact(t.postponed), ", ")
	switch {
	case len(t.unrebooted) > 0:
		return model.Pendingf("the packages are upgraded; the reboot of %s waits for the windows of all its clusters",
			strings.Join(t.unrebooted, ", ")).WithHint("run this command again in those windows, or with --now")
	case t.rollout.Name != "":
		return model.Pendingf("the packages are upgraded; rollout %s restarts the clusters in waves, and is %s",
			t.rollout.Name, t.rollout.Phase).WithHint("follow it with pgctl rollout wait %s", t.rollout.Name)
	case clusters != "":
		return model.Pendingf("the packages are upgraded; restarts wait for the maintenance window of %s", clusters).
			WithHint("they need no further command; to restart at once, run pgctl upgrade minor --now")
	}
	return nil
}

// selectClusters sets f.selected from opts.Selector. It fails if that matches no cluster.
func (f *fleet) selectClusters(ctx context.Context, opts UpgradeOptions) error {
	if opts.Selector == "" {
		return nil
	}
	if opts.Reboot {
		return model.Invalid("reboot", "restarts all clusters of a host, so it cannot be combined with a selection")
	}

	list, err := f.api.Clusters(client.Selecting(ctx, opts.Selector), client.ReadOptions{Consistent: true})
	if err != nil {
		return err
	}
	if len(list.Clusters) == 0 {
		return model.Errorf(model.CodeNotFound, "no cluster matches %s", opts.Selector)
	}
	for _, c := range list.Clusters {
		f.selected = append(f.selected, c.Name)
	}
	f.Progress("only these clusters restart: %s", strings.Join(f.selected, ", "))
	return nil
}

func (f *fleet) isSelected(cluster string) bool {
	return f.selected == nil || slices.Contains(f.selected, model.BaseName(cluster))
}

// checkExposed refuses to replace the libraries of an instance that has no copy of them, and does not restart next.
func (f *fleet) checkExposed(ctx context.Context, now bool) error {
	all, err := f.api.Statuses(ctx, client.ReadOptions{})
	if err != nil {
		return err
	}

	hasWaves, err := f.hasWaves(ctx)
	if err != nil {
		return err
	}

	for _, t := range f.targets {
		for _, c := range all.Clusters {
			belongs := func(instance string) bool {
				base, _ := model.SplitInstanceName(instance)
				return base == model.BaseName(c.Name)
			}
			at := slices.IndexFunc(t.facts.Exposed, belongs)
			if at < 0 || len(t.facts.Updates) == 0 {
				continue
			}

			const breaks = "the new packages would break %s, which has no copy of its libraries, and %s"
			if !f.isSelected(c.Name) {
				return model.Errorf(model.CodeRefused, breaks, t.facts.Exposed[at], "is not selected").
					WithHint("see pgctl status %s; select it too", c.Name)
			}
			if hasWaves {
				return model.Errorf(model.CodeRefused, breaks, t.facts.Exposed[at], "would wait for its wave").
					WithHint("see pgctl status %s; restart it first", c.Name)
			}
			if wait := c.Maintenance.WindowWait(); wait != nil && !now {
				return model.Errorf(model.CodeRefused, breaks, t.facts.Exposed[at], "whose restart "+wait.Message).
					WithHint("see pgctl status %s; upgrade in its window, or use --now", c.Name)
			}
		}
	}
	return nil
}

// addReboots completes the entries of the hosts that are to reboot. Those outside a window are left for another run.
func (f *fleet) addReboots(ctx context.Context, plan []HostUpgrade, now bool) (RebootPlan, error) {
	var hosts []string
	for n := range plan {
		c := &plan[n]
		if !c.Reboot {
			continue
		}
		switch err := f.checkWindows(ctx, []string{c.Host}, now); {
		case isOutsideWindow(err):
			c.Reboot = false
			c.Reason += "; it is not rebooted, because " + model.Message(err)
			f.tally.unrebooted = append(f.tally.unrebooted, c.Host)
		case err != nil:
			return RebootPlan{}, err
		default:
			hosts = append(hosts, c.Host)
		}
	}

	reboots, err := f.planReboot(ctx, hosts)
	for n := range plan {
		plan[n].Stops = reboots.Stops[plan[n].Host]
		for _, cluster := range reboots.Primaries[plan[n].Host] {
			if tables, atRisk := reboots.Unlogged[cluster]; atRisk {
				plan[n].Warnings = append(plan[n].Warnings, cluster+": "+tables.Warning())
			}
		}
	}
	return reboots, err
}

func isOutsideWindow(err error) bool {
	_, is := errors.AsType[windowError](err)
	return is
}

// windowError is the refusal of checkWindows.
type windowError struct{ error }

func (e windowError) Unwrap() error { return e.error }

// finishPatching follows the upgrade of the packages. The reboots come first, since they spare the restarts. inspect
// renews the facts of a host.
func (f *fleet) finishPatching(
	ctx context.Context, opts UpgradeOptions, plan []HostUpgrade, inspect func(*target) error,
) error {
	for _, c := range plan {
		if len(c.Steps) > 0 {
			f.tally.upgraded++
		}
		if !c.Reboot {
			continue
		}

		err := f.checkWindows(ctx, []string{c.Host}, opts.Now)
		if isOutsideWindow(err) { // it has closed meanwhile
			f.tally.unrebooted = append(f.tally.unrebooted, c.Host)
			continue
		}
		if err == nil {
			err = f.reboot(ctx, c.target, opts.Force)
		}
		if err != nil {
			return c.target.wrapError(err)
		}
	}

	if err := f.forEach(ctx, f.targets, inspect); err != nil {
		return err
	}
	if err := f.restartPoolers(ctx, opts.Now); err != nil {
		return err
	}
	if err := f.restartClusters(ctx, opts.Now); err != nil {
		return err
	}
	f.Progress("%s", f.tally)
	return f.tally.pending()
}
