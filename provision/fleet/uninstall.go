package fleet

import (
	"cmp"
	"context"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/api/client"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/provision/host"
)

// removalTimeout is how long the servers may take to notice that a daemon has stopped.
const removalTimeout = time.Minute

// UninstallOptions configures Uninstall. All fields are required, as is Options.SSH.
type UninstallOptions struct {
	Options
	Inventory *Inventory
	Hosts     []string
	ShowPlan  func([]HostPlan) error // called once, before confirmation
}

// uninstaller holds the state of one call to Uninstall.
type uninstaller struct {
	*fleet
	names  []string
	chosen []*target // those that still have pgctl
	ends   bool      // no host of the installation remains
}

// Uninstall removes pgctl from hosts, and the hosts from the installation. It deletes no data, OS user, volume or
// repository. The last Raft servers cannot give up their votes, so they are uninstalled together with all other hosts.
//
// Before it changes anything, it returns CodeNotFound for a host that is not in the inventory, and CodeRefused if the
// installation needs a host or the plan is not confirmed. After a later failure, the next call continues.
func Uninstall(ctx context.Context, opts UninstallOptions) error {
	f, err := openFleet(opts.Options, opts.Inventory.List)
	if err != nil {
		return err
	}
	defer f.close()

	named, err := f.selectTargets(opts.Hosts)
	if err != nil {
		return err
	}
	u := &uninstaller{fleet: f, names: opts.Hosts}
	if err := f.forEach(ctx, f.targets, func(t *target) error { return u.inspect(ctx, t) }); err != nil {
		return err
	}

	u.chosen = slices.DeleteFunc(slices.Clone(named), func(t *target) bool { return !t.hasPgctl() })
	if err := u.check(ctx); err != nil {
		return err
	}
	if err := opts.ShowPlan(u.plan(named)); err != nil {
		return err
	}
	if !opts.DryRun {
		defer u.removeUploads(ctx, named)
	}
	if len(u.chosen) == 0 {
		return nil
	}
	if err := f.approve("uninstall pgctl from " + strings.Join(opts.Hosts, ", ")); err != nil || opts.DryRun {
		return err
	}

	if err := u.check(ctx); err != nil { // the answer may have taken long
		return err
	}
	return u.apply(ctx)
}

func (t *target) hasPgctl() bool { return t.facts.InstalledSum != "" || t.facts.CA != "" }

func (u *uninstaller) inspect(ctx context.Context, t *target) error {
	if err := u.connectHost(ctx, t); err != nil {
		return err
	}
	resp, err := t.executor.Execute(ctx, host.Request{Inspect: &host.Query{Units: []string{host.DaemonUnit}}})
	if err != nil {
		return err
	}
	t.facts = resp.Facts

	ca, err := os.ReadFile(filepath.Join(u.dir, "ca.pem"))
	if err == nil && t.facts.CA != "" && t.facts.CA != string(ca) {
		return model.Errorf(model.CodeRefused, "the host belongs to another installation").
			WithHint("take it off the host list")
	}
	return err
}

// check returns an error if the installation needs one of the hosts, and sets ends.
func (u *uninstaller) check(ctx context.Context) error {
	if len(u.chosen) == 0 {
		return nil
	}

	needs, err := u.readNeeds(ctx)
	if err == nil {
		u.ends = needs.endsWithout(u.names)
		return needs.check(u.names)
	}

	// An interrupted run may have ended the quorum, but only after it had disabled all daemons.
	u.ends = !slices.ContainsFunc(u.targets, func(t *target) bool {
		return t.facts.Units[host.DaemonUnit].Enabled || (t.hasPgctl() && !slices.Contains(u.chosen, t))
	})
	if u.ends {
		return nil
	}
	return err
}

// hostNeeds is what an installation has on its hosts.
type hostNeeds struct {
	hosts    []api.HostDetail
	servers  []api.Server
	clusters []model.Cluster
}

func (u *uninstaller) readNeeds(ctx context.Context) (n hostNeeds, err error) {
	n.servers, err = u.connectAPI(ctx)
	if err != nil {
		return n, err
	}
	hosts, err := u.api.Hosts(ctx, client.ReadOptions{Consistent: true})
	if err != nil {
		return n, err
	}
	n.hosts = hosts.Hosts

	list, err := u.api.Clusters(ctx, client.ReadOptions{Consistent: true})
	for _, c := range list.Clusters {
		detail, err := u.api.Cluster(ctx, c.Name, client.ReadOptions{})
		if err != nil {
			return n, err
		}
		n.clusters = append(n.clusters, detail.Cluster)
	}
	return n, err
}

func (n hostNeeds) endsWithout(names []string) bool {
	return !slices.ContainsFunc(n.hosts, func(h api.HostDetail) bool { return !slices.Contains(names, h.Name) })
}

// check returns the first reason why the named hosts cannot leave, with the way to remove it.
func (n hostNeeds) check(names []string) error {
	for _, h := range n.hosts {
		if slices.Contains(names, h.Name) && len(h.Instances) > 0 {
			return model.Errorf(model.CodeRefused, "%s has instances: %s", h.Name, strings.Join(h.Instances, ", ")).
				WithHint("move them with pgctl host drain %s, or leave them there with pgctl release CLUSTER", h.Name)
		}
	}

	ends := n.endsWithout(names)
	for _, c := range n.clusters {
		hasWAL := func(w model.UnarchivedWAL) bool { return slices.Contains(names, w.Host) }
		switch {
		case c.Status.OwnerChange != nil: // its members are no instances for some of that time
			return model.Errorf(model.CodeRefused, "cluster %s is being adopted or released", c.Name).
				WithHint("wait until that has ended; see pgctl operation list")
		case slices.ContainsFunc(c.Status.Data.Unarchived, hasWAL):
			return model.Errorf(model.CodeRefused, "cluster %s has WAL there that is not archived yet", c.Name).
				WithHint("wait until pgctl status %s no longer shows it", c.Name)
		case ends:
			return model.Errorf(model.CodeRefused, "the installation still has cluster %s", c.Name).
				WithHint("release or delete it first")
		}
	}

	for _, s := range n.servers {
		if slices.Contains(names, s.Name) && !ends {
			return model.Errorf(model.CodeRefused, "%s is a Raft server", s.Name).
				WithHint("pgctl host drain %s gives its vote to another host, if there is one; "+
					"to end the installation, name all its hosts", s.Name)
		}
	}
	return nil
}

// plan sets the steps that follow the removal from the installation, and describes all.
func (u *uninstaller) plan(named []*target) (plans []HostPlan) {
	for _, t := range named {
		p := HostPlan{Host: t.entry.Name, Steps: []string{}}
		if t.hasPgctl() {
			dataDir := cmp.Or(t.facts.DataDir, t.entry.DataDir, host.DefaultDataDir)
			t.steps = []host.Step{{Kind: host.SetStateAside, Path: dataDir}, {Kind: host.RemoveProgram}}
			p.Steps = []string{"stop pgctl and leave the installation", t.steps[0].String(), t.steps[1].String()}
		}
		plans = append(plans, p)
	}

	if u.ends {
		u.Progress("this ends the installation; to read its backups later, you need a current recovery kit")
	}
	return plans
}

func (u *uninstaller) apply(ctx context.Context) error {
	for _, kind := range []host.Kind{host.DisableUnits, host.StopUnits} {
		if err := u.forEach(ctx, u.chosen, func(t *target) error { return t.do(ctx, host.Step{Kind: kind}) }); err != nil {
			return err
		}
	}

	for _, t := range u.chosen {
		if err := u.unregister(ctx, t); err != nil {
			return t.wrapError(err)
		}
	}
	if err := u.forEach(ctx, u.chosen, func(t *target) error { return u.applySteps(ctx, t) }); err != nil {
		return err
	}

	if !u.ends {
		u.Progress("take %s off the host list, then run pgctl up -f with it", strings.Join(u.names, ", "))
	}
	return nil
}

func (t *target) do(ctx context.Context, step host.Step) error {
	_, err := t.executor.Execute(ctx, host.Request{Do: &step})
	return err
}

// unregister removes a stopped host from the store. If it has got an instance meanwhile, its daemon is started again.
func (u *uninstaller) unregister(ctx context.Context, t *target) error {
	if u.ends {
		return nil
	}

	err := retry(ctx, removalTimeout, time.Second, func(ctx context.Context) error {
		if _, err := u.api.RemoveHost(ctx, t.entry.Name, false); model.CodeOf(err) != model.CodeNotFound {
			return err
		}
		return nil
	})
	if model.CodeOf(err) == model.CodeConflict {
		for _, unit := range []string{host.GuardUnit, host.DaemonUnit} {
			err = errors.Join(err, t.do(ctx, host.Step{Kind: host.StartUnit, Unit: unit}))
		}
	}
	return err
}

func (u *uninstaller) removeUploads(ctx context.Context, targets []*target) {
	for _, t := range targets {
		if err := t.remote.Load().RemoveUploads(ctx); err != nil {
			u.Progress("%s: failed to empty ~/.cache/pgctl: %v", t.entry.Name, err)
		}
	}
}
