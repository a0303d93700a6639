package backups

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/internal/clock"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node"
	"github.com/pgctl/pgctl/node/operations"
	"github.com/pgctl/pgctl/node/peer"
	"github.com/pgctl/pgctl/node/service"
	"github.com/pgctl/pgctl/node/successor"
	"github.com/pgctl/pgctl/raftstore/fsm"
)

// MethodStopped is the peer RPC that [Agent.ServeStopped] answers.
const MethodStopped = "instance-stopped"

const (
	askInterval  = 250 * time.Millisecond
	stopInterval = 50 * time.Millisecond // while the cluster is down
	askTimeout   = 2 * time.Second
)

// Replacer is the leader controller that carries out restores in place. It has the primary archive its WAL, waits for
// each host's [Builder], stops the cluster, and replaces the incarnations of its instances. From there on the cluster
// is an ordinary new clone, whose restore and copies find their work done.
type Replacer struct {
	Store      fsm.Store
	Peers      *peer.Client
	LiveStatus func(cluster string) []api.LiveStatus
	Clock      clock.Clock
}

// Controller returns the controller, which has a key for each pending restore.
func (r *Replacer) Controller() service.Controller {
	return service.Controller{
		Name: "restore-in-place", Topics: []fsm.Topic{fsm.ClustersTopic}, MaxBackoff: askTimeout,
		Keys: func(state *fsm.State) service.Keys {
			keys := service.Keys{}
			for c := range state.Clusters() {
				if c.Status.Restore != nil {
					keys[service.Key{Cluster: c.Name, Operation: state.LastOperation(c.Name, model.OpRestore).ID}] = c.Revision
				}
			}
			return keys
		},
		New: func(key service.Key) service.Step {
			began := r.Clock.Now()
			w := &restoreWatch{heard: map[model.Incarnation]time.Duration{}}
			return func(ctx context.Context) (time.Duration, error) {
				return r.advance(ctx, key, r.Clock.Now()-began, w)
			}
		},
	}
}

func (r *Replacer) advance(
	ctx context.Context, key service.Key, waited time.Duration, w *restoreWatch,
) (again time.Duration, err error) {
	state := r.Store.State()
	c, _ := state.Cluster(key.Cluster)
	switch pending := c.Status.Restore; {
	case pending == nil || state.LastOperation(c.Name, model.OpRestore).ID != key.Operation:
		return askInterval, nil
	case pending.Stopping:
		return stopInterval, r.replace(ctx, state, &c, w)
	case pending.Building:
		return pace(waited), r.awaitBuilds(ctx, state, &c, w)
	}
	return pace(waited), r.begin(ctx, state, &c, waited)
}

// pace returns when to look at a restore again, so that the looks add little to its time.
func pace(waited time.Duration) time.Duration { return min(max(waited/100, stopInterval), askInterval) }

// begin starts the builds or, without any, stops the cluster, once the restore is known to be possible.
func (r *Replacer) begin(ctx context.Context, state *fsm.State, c *model.Cluster, waited time.Duration) error {
	if news, err := storeLastWords(ctx, r.Store, c, r.LiveStatus(c.Name)); news {
		return err
	}

	if err := checkArchiveHasAll(state, c.Name, c.Status.Restore); err != nil {
		return r.fail(ctx, state.LastOperation(c.Name, model.OpRestore), c, err)
	}

	stop := true
	refusal := ""
	held := isHeld(state, c.Name) // then there is no primary to wait for
	if c.Status.Restore.Origin != nil {
		if !held {
			stop, refusal = mayStop(c, r.LiveStatus(c.Name), waited)
		}
		if stop {
			stop, refusal = mayReach(state, c, waited)
		}
	}

	if refusal != "" {
		return r.giveUp(ctx, state, c, refusal)
	}
	if !stop {
		return nil
	}

	next := *c.Status.Restore
	switch {
	case len(next.Builds) == 0:
		return r.stop(ctx, state, c, next, waited <= abandonAfter)
	case !next.Origin.Clone.HasTarget() && isRunning(c) && !held && c.Flushed() < c.Revision:
		return r.giveUp(ctx, state, c, "no primary has archived the latest WAL; repeat the command, or choose a target")
	default:
		next.Building = true
		next.End = commonEnd(state, c)
	}
	return r.update(ctx, c, &next)
}

// stop stops the cluster for the restore next, once its successor is confirmed. If patient is set, a silent host is
// asked again later, because its daemon may be restarting.
func (r *Replacer) stop(
	ctx context.Context, state *fsm.State, c *model.Cluster, next model.PendingRestore, patient bool,
) error {
	err := confirmSuccessor(ctx, r.Peers, state, c, &next, r.LiveStatus(c.Name))
	if patient && errors.Is(err, successor.ErrNoAnswer) {
		return nil
	}
	if err != nil {
		return r.fail(ctx, state.LastOperation(c.Name, model.OpRestore), c, err)
	}

	next.Stopping = true
	return r.update(ctx, c, &next)
}

// confirmSuccessor asks the hosts on which c is to serve after a restore, its undoing or the rollback of an upgrade.
func confirmSuccessor(
	ctx context.Context, peers *peer.Client, state *fsm.State, c *model.Cluster, pending *model.PendingRestore,
	live []api.LiveStatus,
) error {
	serving := isRunning(c) && hasOpenPrimary(live)
	switch {
	case pending.Stopping:
		return nil
	case pending.Origin == nil:
		return successor.ConfirmReturn(ctx, peers, state, c, serving)
	case !serving:
		return nil
	}

	place, _ := state.Primary(c.Name)
	if len(pending.Builds) > 0 {
		place, _ = state.Instance(pending.Builds[0].Instance)
	}
	return successor.Confirm(ctx, peers, state, successor.Successor{Instance: place, NewVersion: c.Spec.Version})
}

func (r *Replacer) update(ctx context.Context, c *model.Cluster, next *model.PendingRestore) error {
	_, err := r.Store.Apply(ctx, fsm.SetRestore{Cluster: c.Name, Expect: c.Revision, Restore: next})
	return err
}

// giveUp fails a restore that has not replaced the data of its cluster.
func (r *Replacer) giveUp(ctx context.Context, state *fsm.State, c *model.Cluster, reason string) error {
	return r.fail(ctx, state.LastOperation(c.Name, model.OpRestore), c, errors.New(reason))
}

// fail is like giveUp, and keeps the reasons of cause.
func (r *Replacer) fail(ctx context.Context, op model.Operation, c *model.Cluster, cause error) error {
	outcome := "nothing was changed"
	if pending := c.Status.Restore; pending.Building && pending.Vacated != "" {
		outcome = "the cluster keeps its data, and the standby gets its place back"
	} else if pending.Stopping {
		outcome = "the cluster starts again with the data that it had"
	}

	failure := model.Errorf(model.CodeConflict, "%w", cause).WithHint("%s", outcome)
	return operations.Update(ctx, r.Store, op.Fail(failure), fsm.SetRestore{Cluster: c.Name, Expect: c.Revision},
		fsm.Eventf(c.Name, model.SeverityError, model.EventRestoreCanceled, "the restore was canceled, and %s: %s",
			outcome, cause))
}

func hasOpenPrimary(live []api.LiveStatus) bool {
	return slices.ContainsFunc(live, func(l api.LiveStatus) bool { return l.Current().Open && l.Role == api.RolePrimary })
}

// mayStop reports whether a cluster may be stopped for its pending restore, or else why that must be given up. If
// neither is set, it is too early to tell. A working primary is not stopped for a restore that is bound to fail.
func mayStop(c *model.Cluster, live []api.LiveStatus, waited time.Duration) (stop bool, refusal string) {
	switch {
	case !isRunning(c):
		return true, ""
	case !hasOpenPrimary(live): // a failover may be about to produce one
		return c.Status.Restore.OldPrimaryIsDead || waited > abandonAfter, ""
	case c.Flushed() < c.Revision && waited > flushPatience(c, live):
		return false, "the primary has not archived its latest WAL; repair archiving, " +
			"or set numberOfInstances to 0 first, and restore to a target in the recovery window"
	case c.Flushed() < c.Revision:
		return false, ""
	}
	return true, ""
}

// mayReach is like mayStop for the target of the restore, once no further WAL is expected from a running primary.
func mayReach(state *fsm.State, c *model.Cluster, waited time.Duration) (stop bool, refusal string) {
	sources := sourcesOf(state, c.Status.Restore.Origin)
	target := c.Status.Restore.Origin.Clone
	refusal = whyUnreachable(sources[0].Series, target)
	if c.Status.Restore.Origin.FallbackBackup != "" && whyUnreachable(sources[len(sources)-1].Series, target) == "" {
		refusal = ""
	}
	if err := checkLastWAL(state, c.Status.Restore.Origin); err != nil {
		refusal = model.Message(err)
	}

	if refusal != "" && lastWALOf(state, c.Status.Restore.Origin).coming(waited) && waited <= flushTimeout {
		return false, ""
	}
	return refusal == "", refusal
}

// replace swaps the incarnations once the hosts have confirmed that the old ones are stopped, and the builds are
// complete.
func (r *Replacer) replace(ctx context.Context, state *fsm.State, c *model.Cluster, w *restoreWatch) error {
	l, _ := state.Leadership(c.Name)
	instances := slices.Collect(state.Instances(c.Name))
	swap := fsm.ReplaceData{
		Cluster: c.Name, Expect: c.Revision, Leadership: fsm.ExpectLeadership(l),
		Incarnations: map[string]model.Incarnation{},
	}

	pending := c.Status.Restore
	var available []model.Build
	for _, i := range instances {
		stopped, err := r.isStopped(ctx, state, i)
		if (err == nil && !stopped) || (err != nil && pending.WaitsFor(&l, i.Incarnation)) {
			return nil
		}
		if err == nil && i.Incarnation == l.Primary && c.ArchivesLastWAL(&l, i) {
			return nil // the series that ends here is to reach the stop
		}

		next, isBuilt := successorOf(i, pending.Builds)
		swap.Incarnations[i.Name] = next.Incarnation
		if err == nil && (isBuilt || len(pending.Builds) == 0) {
			available = append(available, next)
		}
	}
	if catchesUp(pending) {
		if done, err := r.catchUp(ctx, state, c, w); !done {
			return err
		}
	}
	if pending.Origin != nil && (len(pending.Builds) > 0 || pending.OldPrimaryIsDead) {
		awaitsStandbys := pending.Origin.Live && c.Spec.Durability.Strict // a copy builds none beforehand
		swap.LacksStandbys = lacksStandbys(&c.Spec, available) && !awaitsStandbys
	}

	message := "the restore was given up"
	if c.Status.Restore.Origin == nil && c.VersionOf(c.Status.Replaced[len(c.Status.Replaced)-1]) != c.Spec.Version {
		message = "the upgrade is being rolled back; the newer data is kept in " + model.ReplacedDirs(instances)
	} else if l.SystemID != "" {
		message = "the previous data is kept in " + describeKept(state, c.Name, pending)
	}
	_, err := r.Store.Apply(ctx, swap, fsm.Eventf(c.Name, model.SeverityWarning, model.EventRestoreReplaced,
		"%s", message))
	return err
}

// successorOf returns the build of an instance, or else an incarnation without data.
func successorOf(i model.Instance, builds []model.Build) (next model.Build, isBuilt bool) {
	for _, b := range builds {
		if b.Instance == i.Name && b.Host == i.Host {
			return b, true
		}
	}
	return model.Build{Instance: i.Name, Host: i.Host, Incarnation: node.NewIncarnation()}, false
}

func (r *Replacer) isStopped(ctx context.Context, state *fsm.State, i model.Instance) (bool, error) {
	ctx, cancel := context.WithTimeout(ctx, askTimeout)
	defer cancel()
	return askHost[bool](ctx, r.Peers, state, i.Host, MethodStopped, i)
}

func askHost[Answer any](
	ctx context.Context, peers *peer.Client, state *fsm.State, name, method string, question any,
) (answer Answer, err error) {
	host, _ := state.Host(name)
	err = peers.Call(ctx, host.API, method, question, &answer)
	return answer, err
}

// ServeStopped reports whether this host knows that an instance must be stopped, and runs no postmaster for it. A
// heartbeat would not do: it also shows a crashed primary as stopped, which is about to restart. After a true answer,
// at most a start step from before can still run, and that leaves the instance closed to writes. It fails only if
// Locate does.
func (a *Agent) ServeStopped(_ context.Context, _ string, asked model.Instance) (bool, error) {
	i, _ := a.Store.State().Instance(asked.Name)
	if i.Host != a.Host || i.Revision != asked.Revision || i.Desired != model.DesiredStopped {
		return false, nil
	}

	pg, _, err := a.locate(i)
	if err != nil {
		return false, err
	}
	_, _, _, running := pg.Processes.Find(pg.PGData())
	return !running, nil
}
