package waves

import (
	"context"
	"slices"
	"time"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/internal/untrusted"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/server"
	"github.com/pgctl/pgctl/node/service"
	"github.com/pgctl/pgctl/raftstore/fsm"
)

const (
	stepInterval    = 2 * time.Second
	examineInterval = time.Minute // the history has no finer steps
	// maxStepChanges is how many clusters a step changes, so that a wave of hundreds does not flood Raft.
	maxStepChanges = 10
	// unhealthyTime is how long a cluster must be unhealthy to halt a rollout. A failover is over sooner.
	unhealthyTime = 30 * time.Second

	maxEvidence       = 50
	maxEvidenceLength = 500
)

// Deps is what the controller needs.
type Deps struct {
	Store        fsm.Store
	Status       StatusFunc
	Applications Applications
	Changes      map[model.FleetWork]Change
}

// Controller returns the leader controller, which has a key for each running rollout.
func (d Deps) Controller() service.Controller {
	return service.Controller{
		Name: "waves", Topics: []fsm.Topic{fsm.FleetRolloutsTopic},
		Keys: func(state *fsm.State) service.Keys {
			keys := service.Keys{}
			for _, r := range state.FleetRollouts() {
				if r.Phase == model.FleetRunning {
					keys[service.Key{Name: r.Name}] = 0
				}
			}
			return keys
		},
		New: func(key service.Key) service.Step {
			return (&runner{Deps: d, name: key.Name, unhealthySince: map[string]time.Time{}}).step
		},
	}
}

// runner is what one Raft leader remembers about a rollout. Without it, a halt only takes a little longer.
type runner struct {
	Deps
	name           string
	unhealthySince map[string]time.Time // by cluster
	examined       time.Time
}

func (r *runner) step(ctx context.Context) (time.Duration, error) {
	if err := r.Store.Linearize(ctx); err != nil { // it may have been paused
		return 0, err
	}
	state := r.Store.State()
	stored, _ := state.FleetRollout(r.name)
	if stored.Phase != model.FleetRunning {
		return 0, nil
	}

	ctx = server.WithCaller(ctx, model.Caller{Name: "rollout:" + r.name, Role: model.Admin}, "")
	rollout := stored.Clone()
	var commands []fsm.Command
	var err error
	switch at := rollout.Current(); {
	case at < 0:
		commands = r.finish(state, rollout)
	case rollout.Waves[at].Began.IsZero():
		commands = r.beginWave(state, rollout)
	default:
		commands, err = r.advance(ctx, state, rollout)
	}

	if len(commands) > 0 {
		_, err = server.Commit(ctx, r.Store, commands...)
	}
	return stepInterval, err
}

// finish ends a rollout whose waves have all ended, unless clusters that have come meanwhile need another.
func (r *runner) finish(state *fsm.State, rollout model.FleetRollout) []fsm.Command {
	var latecomers []string
	if lacking := r.Changes[rollout.Work].Lacking; lacking != nil {
		latecomers = slices.DeleteFunc(lacking(state, &rollout), func(name string) bool { return rollout.WaveOf(name) >= 0 })
	}
	if len(latecomers) == 0 {
		return End(rollout, model.FleetDone)
	}

	rollout.Waves = append(rollout.Waves, model.Wave{Clusters: latecomers, Wait: rollout.Waves[len(rollout.Waves)-1].Wait})
	return []fsm.Command{fsm.PutFleetRollout{Rollout: rollout}}
}

func (r *runner) beginWave(state *fsm.State, rollout model.FleetRollout) []fsm.Command {
	w := &rollout.Waves[rollout.Current()]
	w.Began = time.Now()
	for _, name := range w.Clusters {
		if c, exists := state.Cluster(name); exists && illness(r.Status(state, &c)) != "" {
			w.Unhealthy = append(w.Unhealthy, name)
		}
	}
	return []fsm.Command{fsm.PutFleetRollout{Rollout: rollout}}
}

// advance changes and watches the clusters of the current wave. It returns what is to be stored, if anything.
func (r *runner) advance(ctx context.Context, state *fsm.State, rollout model.FleetRollout) ([]fsm.Command, error) {
	at := rollout.Current()
	w := &rollout.Waves[at]
	changedBefore, awaitedWindows := len(w.Changed), w.AwaitsWindows
	evidence := r.changeClusters(ctx, state, &rollout)
	w.AwaitsWindows = len(w.Awaited()) > 0 && !slices.ContainsFunc(w.Awaited(), func(name string) bool {
		return !r.awaitsWindow(state, &rollout, name)
	})

	now := time.Now()
	isOver := len(w.Awaited()) == 0 && !now.Before(w.WatchedUntil()) && len(r.unhealthySince) == 0
	tested := false
	if len(evidence) == 0 && (isOver || now.Sub(r.examined) >= examineInterval) {
		var err error
		evidence, tested, err = r.examine(ctx, state, &rollout, now)
		if err != nil {
			return nil, err
		}
		r.examined = now
	}

	switch {
	case len(evidence) > 0:
		return halt(rollout, evidence), nil
	case isOver:
		w.Outcome = outcomeOf(w, tested)
		return record(rollout, model.EventWaveEnded, "wave %d of %d of rollout %s has ended: %s",
			at+1, len(rollout.Waves), rollout.Name, w.Outcome), nil
	case len(w.Changed) > changedBefore || w.AwaitsWindows != awaitedWindows:
		return []fsm.Command{fsm.PutFleetRollout{Rollout: rollout}}, nil
	}
	return nil, nil
}

// awaitsWindow reports whether a cluster needs a restart, which cannot begin now.
func (r *runner) awaitsWindow(state *fsm.State, rollout *model.FleetRollout, name string) bool {
	c, _ := state.Cluster(name)
	m := r.Status(state, &c).Maintenance
	isRestart := rollout.Work == model.FleetRestart || rollout.Work == model.FleetUpgrade
	if isRestart && m == nil { // it is requested only in the window
		return !rollout.Now && state.Maintenance().WindowWait(&c, time.Now()) != nil
	}
	return m.WaitsFor(model.WaitWindow) || (isRestart && !rollout.Now && !m.Running && m.WindowWait() != nil)
}

func outcomeOf(w *model.Wave, tested bool) model.WaveOutcome {
	switch {
	case len(w.Excused) > 0:
		return model.WaveAccepted
	case tested:
		return model.WavePassed
	}
	return model.WaveUntested
}

// changeClusters takes the next step in each cluster of the current wave, and notes in which the change is in effect.
// It returns the refusals, and the harm that the status shows.
func (r *runner) changeClusters(
	ctx context.Context, state *fsm.State, rollout *model.FleetRollout,
) (evidence []model.Evidence) {
	w := &rollout.Waves[rollout.Current()]
	for _, name := range w.Clusters {
		c, exists := state.Cluster(name)
		_, isChanged := w.Changed[name]
		if slices.Contains(w.Excused, name) {
			continue
		}
		if !exists || c.Deleted != nil {
			delete(r.unhealthySince, name)
			markChanged(w, name)
			continue
		}

		if !isChanged {
			made, err := r.make(ctx, state, rollout, &c, len(evidence) == 0)
			if err != nil {
				evidence = append(evidence, model.Evidence{Cluster: name, Message: "the change failed: " + model.Message(err)})
			}
			if !made {
				continue
			}
		}

		status := r.Status(state, &c)
		wasUnhealthy := slices.Contains(w.Unhealthy, name)
		if harm := r.harm(&c, status, wasUnhealthy); harm != "" {
			evidence = append(evidence, model.Evidence{Cluster: name, Message: harm})
		} else if wasUnhealthy || isInEffect(status) {
			markChanged(w, name)
		}
	}
	return evidence
}

// make calls Change.Make, unless the step has met evidence, has changed enough, or the rollout has been steered since.
// It returns only the errors that another attempt would meet too.
func (r *runner) make(
	ctx context.Context, state *fsm.State, rollout *model.FleetRollout, c *model.Cluster, isHarmless bool,
) (made bool, _ error) {
	latest := r.Store.State()
	stored, _ := latest.FleetRollout(r.name)
	if !isHarmless || stored.Revision != rollout.Revision || latest.Index()-state.Index() >= maxStepChanges {
		return false, nil
	}

	made, err := r.Changes[rollout.Work].Make(ctx, latest, rollout, c)
	if code := model.CodeOf(err); code == model.CodeUnavailable || code == model.CodeConflict || ctx.Err() != nil {
		return false, nil
	}
	return made, err
}

func markChanged(w *model.Wave, cluster string) {
	if w.Changed == nil {
		w.Changed = map[string]time.Time{}
	}
	if _, isMarked := w.Changed[cluster]; !isMarked {
		w.Changed[cluster] = time.Now()
	}
}

// harm returns what the status of a changed cluster holds against the change, or "".
func (r *runner) harm(c *model.Cluster, status api.ClusterStatus, wasUnhealthy bool) string {
	ill := illness(status)
	switch {
	case c.Status.Rollback != nil:
		return c.Status.Rollback.Summary()
	case status.Maintenance != nil && status.Maintenance.Failure != "":
		return "its restart has failed: " + status.Maintenance.Failure
	case ill == "" || wasUnhealthy:
		delete(r.unhealthySince, c.Name)
		return ""
	}

	if r.unhealthySince[c.Name].IsZero() {
		r.unhealthySince[c.Name] = time.Now()
	}
	if time.Since(r.unhealthySince[c.Name]) < unhealthyTime {
		return ""
	}
	return ill
}

// illness describes the worst problem that makes a cluster unhealthy, or returns "". Planned work causes none.
func illness(status api.ClusterStatus) string {
	for _, p := range status.Problems {
		if (p.Level == api.LevelDown || p.Level == api.LevelDegraded) && p.Severity != model.SeverityInfo {
			return "it is " + string(p.Level) + ": " + p.Message
		}
	}
	return ""
}

// isInEffect reports whether a cluster runs as its spec says, and no restart is under way.
func isInEffect(status api.ClusterStatus) bool {
	m := status.Maintenance
	return !status.NoHeartbeats && len(status.Activity) == 0 && (m == nil || (!m.Running && !m.ForSpec)) &&
		!slices.ContainsFunc(status.Problems, func(p api.Problem) bool { return p.Drift }) &&
		!slices.ContainsFunc(status.Operations, func(op model.Operation) bool {
			return op.Kind == model.OpRestart && !op.Scheduled()
		})
}

func halt(rollout model.FleetRollout, evidence []model.Evidence) []fsm.Command {
	rollout.Phase = model.FleetHalted
	rollout.Evidence = evidence[:min(len(evidence), maxEvidence)]

	var commands []fsm.Command
	for n := range rollout.Evidence {
		e := &rollout.Evidence[n]
		e.Message = untrusted.Shorten(e.Message, maxEvidenceLength)
		commands = append(commands, fsm.Eventf(e.Cluster, model.SeverityWarning, model.EventWavesHalted,
			"rollout %s has halted: %s; see pgctl rollout show %[1]s", rollout.Name, e.Message))
	}
	return append(commands, fsm.PutFleetRollout{Rollout: rollout})
}
