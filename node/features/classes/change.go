package classes

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/api/client"
	"github.com/pgctl/pgctl/manifest"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/feature"
	"github.com/pgctl/pgctl/node/features/waves"
	"github.com/pgctl/pgctl/node/server"
	"github.com/pgctl/pgctl/node/service"
	"github.com/pgctl/pgctl/raftstore/fsm"
)

const (
	planners    = 4  // members that are planned at once
	maxRefusals = 20 // that an error names
)

// membersBehind returns the clusters of a class that have another version of it. A deleted one cannot be changed; see
// catchUp.
func membersBehind(state *fsm.State, class model.Class) (all []*model.Cluster) {
	for c := range state.Clusters() {
		if c.Spec.Class == class.Name && c.Deleted == nil && !model.IsFollower(c.Name) && !c.Follows(class.Spec) {
			all = append(all, &c)
		}
	}
	return all
}

func lacking(state *fsm.State, r *model.FleetRollout) (names []string) {
	class, _ := state.Class(r.Subject)
	for _, c := range membersBehind(state, class) {
		names = append(names, c.Name)
	}
	return names
}

// follow implements waves.Change.Make.
func (s Service) follow(ctx context.Context, state *fsm.State, r *model.FleetRollout, c *model.Cluster) (bool, error) {
	class, _ := state.Class(r.Subject)
	if c.Spec.Class != class.Name || c.Follows(class.Spec) {
		return true, nil
	}
	_, err := s.reapply(ctx, c, class)
	return false, err
}

// reapply applies the manifest of a member again, with a version of its class, unless the member has changed since.
func (s Service) reapply(ctx context.Context, c *model.Cluster, class model.Class) (api.ClusterPlan, error) {
	text, err := manifest.Encode(c.Declared())
	if err != nil {
		return api.ClusterPlan{}, err
	}

	// As the cluster's source would, and unlike a person, this does not create again what was dropped.
	ctx = feature.Unattended(withVersion(ctx, class))
	out, err := s.rest.ApplyToRevision(ctx, api.Claim{KeepSource: true}, c.Name, text, c.Revision)
	if err != nil {
		return api.ClusterPlan{}, err
	}
	return out.Clusters[0], nil
}

// change is a planned change of a class.
type change struct {
	plan     api.ClassPlan
	commands []fsm.Command
}

// planChange plans that a class gets a version. Its members then get that in waves, beginning with one of them. To take
// a rollout back, they get it at once, and undone is that rollout.
func (s Service) planChange(
	ctx context.Context, state *fsm.State, wanted model.Class, undone *model.FleetRollout,
) (change, error) {
	old, exists := state.Class(wanted.Name)
	unfinished, isRolling := state.UnfinishedRollout(model.FleetClass, wanted.Name)
	members := membersBehind(state, wanted)
	out := change{plan: api.ClassPlan{Name: wanted.Name, Action: api.ActionChange}}
	switch {
	case !exists:
		out.plan.Action = api.ActionCreate
	case old.Spec.Equal(wanted.Spec) && (isRolling || len(members) == 0):
		out.plan.Action = api.ActionNone
		return out, nil
	}

	for _, c := range manifest.DiffClass(old.Spec, wanted.Spec) {
		out.plan.Changes = append(out.plan.Changes, api.Change{Path: c.Path, From: c.Old, To: c.New, Effect: api.EffectNone})
	}
	wanted.Revision = old.Revision
	out.commands = []fsm.Command{fsm.PutClass{Class: wanted}}
	switch {
	case undone != nil:
		out.commands = append(out.commands, waves.End(*undone, model.FleetReverted)...)
	case isRolling:
		out.commands = append(out.commands, waves.End(unfinished, model.FleetReplaced)...)
	}
	if err := checkRetention(ctx, state, wanted); err != nil || len(members) == 0 {
		return out, err
	}

	var err error
	out.plan.Members, err = s.planMembers(ctx, members, wanted)
	if err != nil {
		return out, err
	}

	rollout := waves.Empty(state, model.FleetClass, wanted.Name)
	if undone != nil {
		rollout.Waves = []model.Wave{{Clusters: namesOf(members)}}
	} else if err := planWaves(state, &rollout, members); err != nil {
		return out, err
	}

	before := &old.Spec
	if isRolling {
		before = unfinished.Before
	}
	if isRolling && unfinished.Phase != model.FleetRunning && before != nil && contains(wanted.Spec, old.Spec, *before) {
		rollout.Phase = model.FleetPaused
	}
	out.plan.Rollout = new(rollout.Clone())

	if undone == nil {
		rollout.Before = before
	}
	out.commands = append(out.commands, waves.Begin(rollout)...)
	return out, nil
}

// contains reports whether the version later still has a part of the change from before to held.
func contains(later, held, before model.ClassSpec) bool {
	changes := manifest.DiffClass(before, later)
	return slices.ContainsFunc(manifest.DiffClass(before, held), func(c manifest.Change) bool {
		return slices.Contains(changes, c)
	})
}

// planWaves is like waves.Assign, and begins with one cluster.
func planWaves(state *fsm.State, rollout *model.FleetRollout, members []*model.Cluster) error {
	if err := waves.Assign(state, rollout, members); err != nil {
		return err
	}
	waves.BeginWith(rollout, canary(state, *rollout))
	return nil
}

func namesOf(clusters []*model.Cluster) (names []string) {
	for _, c := range clusters {
		names = append(names, c.Name)
	}
	return names
}

// canary returns the first cluster of a rollout that runs. A stopped one would prove nothing.
func canary(state *fsm.State, r model.FleetRollout) string {
	for _, w := range r.Waves {
		for _, name := range w.Clusters {
			if c, _ := state.Cluster(name); c.Spec.Instances > 0 {
				return name
			}
		}
	}
	return r.Waves[0].Clusters[0]
}

// planMembers fails with model.CodeRefused if the version does not suit all members, and names those.
func (s Service) planMembers(
	ctx context.Context, members []*model.Cluster, class model.Class,
) ([]api.ClusterPlan, error) {
	plans := make([]api.ClusterPlan, len(members))
	failures := make([]error, len(members))
	asCaller := client.DryRun(server.WithCaller(ctx, server.CallerFrom(ctx), "class "+class.Name))

	service.Each(make([]struct{}, planners), func(first int, _ struct{}) {
		for n := first; n < len(members) && ctx.Err() == nil; n += planners {
			plans[n], failures[n] = s.reapply(asCaller, members[n], class)
		}
	})
	if err := ctx.Err(); err != nil {
		return nil, err
	}

	var refusals []string
	for n, err := range failures {
		if err != nil {
			refusals = append(refusals, fmt.Sprintf("%s: %v", members[n].Name, err))
		}
	}
	if len(refusals) > 0 {
		return nil, model.Errorf(model.CodeRefused, "class %s does not suit %d of its clusters, so none was changed:\n%s",
			class.Name, len(refusals), strings.Join(refusals[:min(len(refusals), maxRefusals)], "\n"))
	}
	return plans, nil
}

// checkRetention refuses a version with which members would lose backups, unless the request confirms that.
func checkRetention(ctx context.Context, state *fsm.State, class model.Class) error {
	var affected []string
	for c := range state.Clusters() { // a deleted one would follow after pgctl cluster undelete
		next := *c.WithoutInherited()
		next.Inherit(class.Spec)
		isShorter := model.ClassSpecOf(&next.Spec).Retention.MayExpireMore(model.ClassSpecOf(&c.Spec).Retention)
		if c.Spec.Class == class.Name && isShorter && c.Spec.Backup.Enabled() {
			affected = append(affected, c.Name)
		}
	}
	if len(affected) == 0 || server.Confirmed(ctx, class.Name) {
		return nil
	}
	const shortens = "class %s shortens the retention of %.500s, whose older backups would be deleted"
	return model.Errorf(model.CodeRefused, shortens, class.Name, strings.Join(affected, ", ")).
		WithHint("to accept that, add --confirm %s", class.Name)
}
