package main

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/pgctl/pgctl/node/api"
	"github.com/pgctl/pgctl/node/api/client"
	"github.com/pgctl/pgctl/node/api/client/wait"
	"github.com/pgctl/pgctl/node/model"
	"github.com/pgctl/pgctl/provision/host"
	"github.com/pgctl/pgctl/raftstore"
)

func upgradeCommand() *cli.Command {
	return &cli.Command{
		Name: "upgrade", Usage: "bring this version of pgctl onto all hosts, or the next minor release of PostgreSQL",
		Description: "One host after the other, the servers last. After each, all that was well before must be well again; if not it\n" +
			"stops there, and --rollback takes it back. No PostgreSQL server notices another version of pgctl.\n" +
			"With --postgres the hosts get newer packages; then each cluster restarts, standbys first, and the leader hands over.",
		Flags: append([]cli.Flag{
			knownHostsFlag(),
			&cli.BoolFlag{Name: "rollback", Usage: "take the last upgrade of pgctl back, where it was done"},
			&cli.BoolFlag{Name: "postgres", Usage: "upgrade PostgreSQL within its major version instead"},
		}, fleetFlags()...),
		Action: upgrade,
	}
}

// change is what is done to one host.
type change struct {
	crew  *crew
	Host  string      `json:"host"`
	Steps []host.Step `json:"steps"`
	Why   string      `json:"why,omitempty"`
}

func upgrade(c *cli.Context) error {
	if c.Bool("rollback") && (c.Bool("postgres") || c.IsSet("binary")) {
		return usageError("a rollback takes the program that was there before").At("rollback")
	}
	r, err := openFleet(c)
	if err != nil {
		return err
	}
	defer r.leave()
	ctx := c.Context
	unit, err := unitFile(host.Daemon)
	if err != nil {
		return err
	}
	question := &host.Question{Units: []string{host.Guard, host.Daemon}, Files: []string{unit.Path}, Updates: c.Bool("postgres")}
	look := func(w *crew) error {
		answer, err := w.hand.Ask(ctx, host.Request{Look: question})
		w.facts = answer.Facts
		return err
	}
	if err := r.each(r.crews, func(w *crew) error {
		if err := r.login(ctx, w); err != nil {
			return err
		}
		return look(w)
	}); err != nil {
		return err
	}
	servers, err := r.connect(ctx)
	if err != nil {
		return err
	}
	plan := upgradePlan(r.crews, servers, c.Bool("postgres"), c.Bool("rollback"))
	for _, c := range plan {
		c.crew.steps = c.Steps
	}
	if !c.Bool("postgres") && !c.Bool("rollback") {
		if err := r.notOlder(ctx); err != nil {
			return err
		}
	}
	if err := r.print(plan, func(out io.Writer) { printChanges(out, plan) }); err != nil || len(plan) == 0 || c.Bool("dry-run") {
		return err
	}
	if !c.Bool("yes") && !r.logins.Person.Confirm("Do this?") {
		return model.Errorf(model.CodeRefused, "nothing was done").WithHint("--yes does it without asking")
	}
	if err := r.each(r.crews, func(w *crew) error { return w.forget(ctx) }); err != nil {
		return err
	}
	if err := r.roll(ctx, plan); err != nil {
		return err
	}
	if c.Bool("postgres") {
		if err := r.each(r.crews, look); err != nil {
			return err
		}
		return r.restartClusters(ctx)
	}
	// The units stay as they are: the program that a rollback brings back could not run in newer ones.
	if !c.Bool("rollback") && slices.ContainsFunc(r.crews, func(w *crew) bool { return !w.facts.Packaged && w.facts.Files[unit.Path] != host.Sum(unit.Text) }) {
		r.say("the systemd units are still those of another version: when you are content with this one, `pgctl up` replaces them")
	}
	return nil
}

// notOlder refuses to bring this program to hosts that run a newer one: older servers stop at what newer ones have written.
func (r *fleet) notOlder(ctx context.Context) error {
	out, err := r.api.Hosts(ctx, client.Read{})
	if err != nil || r.IsSet("binary") { // somebody chose it
		return err
	}
	for _, h := range out.Hosts {
		if h.Level > raftstore.Level {
			return model.Errorf(model.CodeRefused, "%s runs pgctl %s, which is newer than this one (%s): older servers would stop at what it has written", h.Name, h.Version, version()).
				WithHint("use that version here, too: it is /usr/bin/pgctl on %s", h.Name)
		}
	}
	return nil
}

// forget removes what an upgrade before this one left, before any host is changed: a rollback takes back the last one only.
func (w *crew) forget(ctx context.Context) error {
	if w.facts.Previous == "" || !slices.ContainsFunc(w.steps, func(s host.Step) bool { return s.Do == host.InstallProgram }) {
		return nil
	}
	_, err := w.hand.Ask(ctx, host.Request{Do: &host.Step{Do: host.ForgetPrevious}})
	return err
}

func printChanges(out io.Writer, plan []change) {
	if len(plan) == 0 {
		fmt.Fprintln(out, "nothing to do")
		return
	}
	fmt.Fprintln(out, "HOST\tTO DO\tWHY")
	for _, c := range plan {
		var steps []string
		for _, s := range c.Steps {
			steps = append(steps, s.String())
		}
		fmt.Fprintf(out, "%s\t%s\t%s\n", c.Host, cmp.Or(strings.Join(steps, ", "), "restart PostgreSQL"), c.Why)
	}
}

// upgradePlan is what to do, in its order: servers that are not there, agents, then the other servers, of these the leader last, so
// that the group elects once.
func upgradePlan(crews []*crew, servers []api.Server, postgres, rollback bool) []change {
	restart := []host.Step{{Do: host.StartUnit, Unit: host.Guard}, {Do: host.StartUnit, Unit: host.Daemon}}
	var plan []change
	for _, w := range crews {
		c := change{crew: w, Host: w.entry.Name}
		switch f := w.facts; {
		case postgres && len(f.Updates) > 0:
			c.Steps, c.Why = []host.Step{{Do: host.UpgradePostgres}}, strings.Join(f.Updates, ", ")
		case postgres && len(f.Outdated) > 0:
			c.Why = "still the version before: " + strings.Join(f.Outdated, ", ")
		case postgres:
			continue
		case rollback && f.Previous != "":
			c.Steps = append([]host.Step{{Do: host.RestoreProgram}}, restart...)
		case !rollback && f.Program != f.Own:
			c.Steps = append([]host.Step{{Do: host.InstallProgram}}, restart...)
		case f.Units[host.Guard].Stale || f.Units[host.Daemon].Stale:
			c.Steps, c.Why = restart, "it was interrupted before"
		default:
			continue
		}
		plan = append(plan, c)
	}
	rank := func(c change) int {
		i := slices.IndexFunc(servers, func(s api.Server) bool { return s.Name == c.Host })
		switch {
		case i < 0:
			return 0
		case !lately(servers[i]): // its repair must not wait for the others, which are needed meanwhile
			return -1
		case servers[i].Role != "leader":
			return 1
		}
		return 2
	}
	slices.SortStableFunc(plan, func(a, b change) int { return cmp.Compare(rank(a), rank(b)) })
	return plan
}

// roll changes one host after the other. It stops where something that was well before is not well afterwards.
func (r *fleet) roll(ctx context.Context, plan []change) error {
	before, err := r.api.Statuses(ctx, client.Read{})
	if err != nil {
		return err
	}
	for n, c := range plan {
		r.say("%s (%d of %d)", c.Host, n+1, len(plan))
		err := r.dispensable(ctx, c.Host)
		if err == nil {
			err = r.carryOut(ctx, c.crew)
		}
		if err == nil {
			err = r.recovered(ctx, c.crew, before.Clusters)
		}
		if err != nil {
			r.say("stopped: %d of %d hosts were not changed", len(plan)-n-1, len(plan))
			return r.failed(c.crew, err)
		}
	}
	return nil
}

// recovered waits until a host's daemon is in the group, and nothing is worse than it was before.
func (r *fleet) recovered(ctx context.Context, w *crew, before []api.ClusterStatus) error {
	if err := r.await(ctx, w); err != nil {
		return err
	}
	return r.recoveryWaiter().Until(ctx, "", 0, func(ctx context.Context) (bool, string, error) {
		now, err := r.api.Statuses(ctx, client.Read{})
		worse := worsened(before, now.Clusters)
		return err == nil && worse == "", worse, err
	})
}

// recoverWithin is how long clusters may take to be as well as before a host's turn.
const recoverWithin = 5 * time.Minute

// worsened names a cluster that is less well than before, or "". One that is degraded is worse with one more problem.
func worsened(before, now []api.ClusterStatus) string {
	rank := map[api.Level]int{api.LevelDegraded: 1, api.LevelDown: 2}
	for _, c := range now {
		i := slices.IndexFunc(before, func(b api.ClusterStatus) bool { return b.Name == c.Name })
		if i >= 0 && (c.Blind || rank[c.Health] > rank[before[i].Health] || len(c.Problems) > len(before[i].Problems)) {
			return c.Name + ": " + c.Summary
		}
	}
	return ""
}

// asBefore waits until a cluster is as well as before an order.
func (r *fleet) asBefore(ctx context.Context, name string, order uint64, before []api.ClusterStatus) error {
	return r.recoveryWaiter().Status(ctx, name, order, func(now api.ClusterStatus) bool {
		return worsened(before, []api.ClusterStatus{now}) == ""
	})
}

// restartClusters lets those use the new packages that have an instance which does not yet.
func (r *fleet) restartClusters(ctx context.Context) error {
	list, err := r.api.Clusters(ctx, client.Read{})
	if err != nil {
		return err
	}
	before, err := r.api.Statuses(ctx, client.Read{})
	if err != nil {
		return err
	}
	outdated := func(i api.InstanceDetail) bool {
		return slices.ContainsFunc(r.crews, func(w *crew) bool { return slices.Contains(w.facts.Outdated, i.Name) })
	}
	for _, c := range list.Clusters {
		detail, err := r.api.Cluster(ctx, c.Name, client.Read{})
		if err != nil {
			return err
		}
		if c.Deleted || !slices.ContainsFunc(detail.Instances, outdated) {
			continue
		}
		out, err := r.api.Order(ctx, c.Name, api.Order{Do: api.OrderRestart, Rolling: true})
		if err == nil {
			err = r.asBefore(ctx, c.Name, out.Index, before.Clusters)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func (r *fleet) recoveryWaiter() wait.Waiter {
	return wait.Waiter{Client: r.api, Timeout: recoverWithin, Progress: r.say}
}
