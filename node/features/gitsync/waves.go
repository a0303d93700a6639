package gitsync

import (
	"context"
	"slices"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/features/waves"
	"github.com/pgctl/pgctl/node/server"
	"github.com/pgctl/pgctl/raftstore/fsm"
)

// The rollout of a commit changes no cluster itself. It only tells the source which to leave alone so far.

// Change returns how a rollout learns that a commit has reached a cluster.
func Change() waves.Change { return waves.Change{Make: hasCommit} }

func hasCommit(_ context.Context, state *fsm.State, r *model.FleetRollout, c *model.Cluster) (bool, error) {
	source, _ := state.GitSync(r.Subject)
	for _, f := range source.Status.Files {
		switch {
		case f.State == model.GitPending:
			return false, nil
		case f.State == model.GitFailed && slices.Contains(f.Clusters, c.Name):
			return false, model.Errorf(model.CodeRefused, "%s", f.Message)
		case slices.Contains(f.Held, c.Name):
			return false, nil
		}
	}
	return true, nil
}

// releasedClusters returns a number that changes when the rollout of a source lets further clusters change.
func releasedClusters(state *fsm.State, source string) (n uint64) {
	r, _ := state.UnfinishedRollout(model.FleetCommit, source)
	for _, name := range r.Clusters() {
		if !r.Holds(name) {
			n++
		}
	}
	return n
}

// holds reports whether a cluster must wait for its wave. A dry run shows what will happen in the end.
func (p *pass) holds(cluster string) bool {
	r, _ := p.store.State().UnfinishedRollout(model.FleetCommit, p.sync.Config.Name)
	return p.writes != nil && r.Holds(cluster) && !slices.Contains(p.urgent, cluster)
}

// beginRollout decides how the files that are new in this commit reach their clusters.
func (p *pass) beginRollout(ctx context.Context, declared []Declaration, files []model.GitFile) error {
	state := p.store.State()
	earlier, isRolling := state.UnfinishedRollout(model.FleetCommit, p.sync.Config.Name)
	if p.writes == nil || (!isRolling && !waves.AreDeclared(state)) || earlier.Commit == p.commit {
		return nil
	}

	var commit commitEffect
	for i, f := range files {
		commit.held = append(commit.held, f.Held...)
		if f.State != model.GitPending {
			continue
		}

		commit.touched = slices.Concat(commit.touched, f.Clusters, declared[i].Clusters)
		steps, err := p.planClusters(p.as(ctx, f.Path), &declared[i])
		if err != nil { // it may work a moment later, and must not get ahead of the waves then
			commit.changed = append(commit.changed, declared[i].Clusters...)
		}
		for _, s := range steps {
			if s.changes != "" {
				commit.changed = append(commit.changed, s.changes)
			}
		}
	}

	next := commit.decide(&earlier)
	p.urgent = next.urgent
	var commands []fsm.Command
	if next.endsEarlier {
		commands = waves.End(earlier, model.FleetReplaced)
	}

	var members []*model.Cluster
	for c := range state.Clusters() {
		if slices.Contains(next.members, c.Name) {
			members = append(members, &c)
		}
	}
	if len(members) > 0 {
		rollout := waves.Empty(p.store.State(), model.FleetCommit, p.sync.Config.Name)
		if err := waves.Assign(state, &rollout, members); err != nil {
			return err
		}
		rollout.Commit = p.commit
		if next.isPaused {
			rollout.Phase = model.FleetPaused
		}
		commands = append(commands, waves.Begin(rollout)...)
	}
	if len(commands) == 0 {
		return nil
	}
	return p.write(p.as(ctx, ""), func(ctx context.Context) error {
		_, err := server.Commit(ctx, p.store, commands...)
		return err
	})
}

// commitEffect names clusters.
type commitEffect struct {
	touched []string // their files have changed
	changed []string // of those, the existing ones that differ from their files
	held    []string // their files have not changed, and wait for the earlier rollout
}

// commitPlan is how a commit proceeds. The clusters that it does not name get it at once, unless they are held.
type commitPlan struct {
	urgent      []string // at once, even if they are held
	endsEarlier bool
	members     []string // of a new rollout
	isPaused    bool     // that begins paused
}

// decide takes the unfinished rollout of the source, which is empty if there is none.
func (c commitEffect) decide(earlier *model.FleetRollout) commitPlan {
	isRolling := earlier.Name != ""
	isUntouched := func(name string) bool { return !slices.Contains(c.touched, name) }
	if len(c.changed) < 2 && (!isRolling || slices.ContainsFunc(earlier.Clusters(), isUntouched)) {
		return commitPlan{urgent: c.changed}
	}

	members := slices.Concat(c.changed, c.held)
	if earlier.Phase == model.FleetHalted { // the clusters that suffer get the revert or the correction at once
		members = slices.DeleteFunc(members, func(name string) bool { return earlier.WaveOf(name) == earlier.Current() })
	}

	isStillHeld := slices.ContainsFunc(members, func(name string) bool {
		return earlier.Holds(name) && earlier.Waves[earlier.WaveOf(name)].Changed[name].IsZero()
	})
	if len(members) < 2 && !isStillHeld {
		members = nil
	}
	// A later commit contains the earlier, so it must not lift the halt of that.
	isPaused := isStillHeld && earlier.Phase != model.FleetRunning
	return commitPlan{endsEarlier: isRolling, members: members, isPaused: isPaused}
}
