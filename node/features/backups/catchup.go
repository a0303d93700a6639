package backups

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node"
	"github.com/pgctl/pgctl/node/service"
	"github.com/pgctl/pgctl/raftstore/fsm"
)

// A restore in place without a target keeps every commit up to the stop. Its builds follow the archive and wait. Once
// the stopped primary has archived its last WAL, the Replacer clears model.PendingRestore.End, each Builder tells its
// job where the archive ends, and the jobs finish. The data is replaced only then, so a failure restarts the old data.

// catchesUp reports whether a restore has builds that must reach the end of the archive.
func catchesUp(pending *model.PendingRestore) bool {
	return pending != nil && pending.Building && len(pending.Builds) > 0 && !pending.Origin.Clone.HasTarget() &&
		!pending.Origin.Live
}

// checkServersCatchUp returns CodeRefused while a server is too old to end the builds of such a restore. As the Raft
// leader it would wait for them for ever, or replace the data of the stopped cluster by builds that never finish.
func checkServersCatchUp(state *fsm.State) error {
	for h := range state.Hosts() {
		if h.Server && h.Level < 2 {
			return model.Errorf(model.CodeRefused, "server %s has an older pgctl, which cannot restore a running cluster "+
				"without a target; finish pgctl system upgrade, or choose a target", h.Name)
		}
	}
	return nil
}

// checkReadyToStop returns why the primary of a running cluster would not archive its last WAL if it stopped now.
func checkReadyToStop(state *fsm.State, c *model.Cluster, live []api.LiveStatus) error {
	if c.Status.Restore.OldPrimaryIsDead || !isRunning(c) {
		return nil
	}

	l, _ := state.Leadership(c.Name)
	if l.Phase != model.Steady || !l.Serving || !hasOpenPrimary(live) {
		return errors.New("no primary is running that could archive the last commits")
	}
	if atRisk := api.WALAtRisk(c, &l, slices.Collect(state.Instances(c.Name)), live); atRisk != "" {
		return errors.New("the archive lacks " + atRisk)
	}
	return nil
}

// checkStopArchived returns why the archive of a stopped cluster may lack a commit. Its primary's host must have
// reported, or be declared dead.
func checkStopArchived(c *model.Cluster, l *model.Leadership, primary model.Instance) error {
	left, failed := c.FailedWAL()
	switch {
	case c.Status.Restore.OldPrimaryIsDead:
		return nil
	case l.Phase != model.Steady || !l.Serving:
		return errors.New("a failover has begun before the stop, so the archive may lack the last commits")
	case !c.LacksLastWAL(l, primary):
		return nil
	case failed:
		return fmt.Errorf("the last commits would be lost, because the archive lacks %s (%s)", left, left.Error)
	}
	return errors.New("the last commits would be lost, because the primary has not archived them")
}

// catchUp takes the next step with the builds of a stopped cluster, and reports whether they have all its commits.
func (r *Replacer) catchUp(
	ctx context.Context, state *fsm.State, c *model.Cluster, w *restoreWatch,
) (done bool, err error) {
	pending := c.Status.Restore
	if pending.End != 0 {
		l, _ := state.Leadership(c.Name)
		primary, _ := state.Primary(c.Name)
		if err := checkStopArchived(c, &l, primary); err != nil {
			return false, r.fail(ctx, state.LastOperation(c.Name, model.OpRestore), c, err)
		}

		next := *pending
		next.End = 0
		commands := []fsm.Command{fsm.SetRestore{Cluster: c.Name, Expect: c.Revision, Restore: &next}}
		if events := r.examineUnlogged(ctx, state, c).NothingToLose(c.Name, c.Name); events != nil {
			commands = append(commands, fsm.RecordEvents{Events: events})
		}
		_, err := r.Store.Apply(ctx, commands...)
		return false, err
	}

	next, err := r.completeBuilds(ctx, state, c, w)
	switch {
	case next == nil:
		return false, err
	case len(next.Builds) != len(pending.Builds) || next.Origin.Backup != pending.Origin.Backup:
		return false, r.update(ctx, c, next)
	}
	return true, nil
}

// examineUnlogged asks for the unlogged tables of the stopped primary.
func (r *Replacer) examineUnlogged(
	ctx context.Context, state *fsm.State, c *model.Cluster,
) model.UnloggedTables {
	if c.Status.Restore.OldPrimaryIsDead {
		return model.UnloggedTables{Unknown: "the primary is dead"}
	}

	ctx, cancel := context.WithTimeout(ctx, askTimeout)
	defer cancel()
	primary, _ := state.Primary(c.Name)
	found, err := askHost[model.UnloggedTables](ctx, r.Peers, state, primary.Host, node.MethodUnlogged, primary.Name)
	if err != nil {
		return model.UnloggedTables{Unknown: model.Message(err)}
	}
	return found
}

// EndController returns the controller that tells the builds on this host where the archive ends.
func (b *Builder) EndController() service.Controller {
	return service.Controller{
		Name: "restore-end", Topics: []fsm.Topic{fsm.HostTopic(b.Host)}, MaxBackoff: askTimeout,
		Reconcile: b.announceEnd,
		Keys: func(state *fsm.State) service.Keys {
			return b.keysOf(state, func(p *model.PendingRestore) bool { return catchesUp(p) && p.Stopping && p.End == 0 })
		},
	}
}

func (b *Builder) announceEnd(_ context.Context, key service.Key) (time.Duration, error) {
	state := b.Store.State()
	c, _ := state.Cluster(key.Cluster)
	i, exists := state.Instance(key.Instance)
	i.Incarnation = model.Incarnation(key.Name)
	if !exists || !c.Status.Restore.Prepares(i.Incarnation) {
		return 0, nil
	}

	pg, err := b.Locate(i, c)
	if err != nil {
		return 0, err
	}
	origin := c.Status.Restore.Origin
	end, _ := knownEnd(sourcesOf(state, origin), origin)
	text, err := json.Marshal(end)
	if err != nil {
		return 0, err
	}
	return 0, pg.WriteEndFile(text)
}
