package backend

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"strings"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/manifest"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/model/names"
	"github.com/pgctl/pgctl/node/feature"
	"github.com/pgctl/pgctl/node/secrets"
	"github.com/pgctl/pgctl/node/server"
	"github.com/pgctl/pgctl/postgres/tuning"
	"github.com/pgctl/pgctl/raftstore/fsm"
)

// plan compares desired with the stored cluster, and fills in its source and the stored port and revision. earlier
// has the clusters that the same request stores first.
func (h *handlers) plan(
	ctx context.Context, view server.View, desired *model.Cluster, earlier []model.Cluster, claim api.Claim, dryRun bool,
) (api.ClusterPlan, error) {
	out := api.ClusterPlan{Name: desired.Name, Action: api.ActionCreate}
	current, exists := view.Cluster(desired.Name)
	desired.Status.Port = 0
	desired.Revision = 0
	desired.Status.Rollback = nil
	desired.Status.FormerOwner = nil
	desired.Source = claim.Source

	if exists {
		desired.Source = claimOn(current, claim).Source
		if err := checkNamespace(current, desired); err != nil {
			return out, err
		}
		if current.Deleted != nil {
			return out, model.Errorf(model.CodeConflict, "cluster %s is deleted", desired.Name).
				WithHint("run pgctl cluster undelete %s, then apply again", desired.Name)
		}
		if err := current.CheckManifestSource(desired.Source, claim.TakeOver); err != nil {
			return out, err
		}

		out.Action = api.ActionChange
		out.Revision = current.Revision
		desired.Status.Port = current.Status.Port
		desired.Revision = current.Revision
	} else if err := checkSourceMay(view.State, claim, "create", desired.Name); err != nil {
		return out, err
	}

	p := &feature.Plan{
		State:      view.State,
		Caller:     server.CallerFrom(ctx),
		Current:    current,
		Wanted:     desired,
		Baseline:   current,
		Earlier:    earlier,
		Context:    ctx,
		Secrets:    secrets.ReadFrom(h.Store, view.State),
		Confirmed:  server.Confirmed(ctx, desired.Name),
		Manual:     claim.Source == model.Manual && !feature.IsUnattended(ctx),
		LiveStatus: h.Live.Instances,
		Validate: func(c *model.Cluster) error {
			_, err := manifest.Normalize(c, h.parseOptions(ctx))
			return err
		},
	}
	if l, ok := view.State.Leadership(desired.Name); ok && exists {
		instances := slices.Collect(view.State.Instances(desired.Name))
		p.WALAtRisk = api.WALAtRisk(current, &l, instances, h.Live.Instances(desired.Name))
	}

	if err := h.prepare(p); err != nil {
		return out, err
	}
	if err := h.compare(ctx, p, &out); err != nil {
		return out, err
	}
	if err := h.planSecrets(p, &out); err != nil {
		return out, err
	}
	if missing := out.MissingSecrets; len(missing) > 0 && !dryRun {
		return out, model.Invalid(missing[0].Field, "%s", missing[0].Message)
	}

	if exists && current.Source != desired.Source {
		out.Changes = append(out.Changes, api.Change{
			Path:   "source",
			From:   current.Source.Label(),
			To:     desired.Source.Label(),
			Effect: api.EffectNone,
		})
	}
	if exists && len(out.Changes) == 0 {
		out.Action = api.ActionNone
	}
	if exists {
		status := h.reporter().ClusterStatus(view.State, current)
		out.Drift = drift(status)
		out.Warnings = append(out.Warnings, h.unloggedWarnings(ctx, current, desired, out.Changes)...)
		if needsRestart(out.Changes) && desired.Spec.Instances > 1 {
			out.Warnings = append(out.Warnings, restartRisks(view.State, desired)...)
		}
		out.Wait = plannedWait(view.State, desired, status, out.Changes)
	}
	return out, nil
}

// prepare checks that the caller may have the wanted cluster, and completes it.
func (h *handlers) prepare(p *feature.Plan) error {
	if !server.MayAccess(p.Caller, p.Wanted.Team) {
		return server.Forbidden("permission denied: %s is restricted to the clusters of team %s, but %s has team %q",
			p.Caller.Name, p.Caller.Team, p.Wanted.Name, p.Wanted.Team)
	}
	if c, ok := p.State.Cluster(p.Wanted.Name); ok && !server.MayAccess(p.Caller, c.Team) {
		return model.Errorf(model.CodeConflict, "the name %s is taken by a cluster outside your team", c.Name).
			At("metadata.name").WithHint("all teams share the names of clusters; choose another")
	}

	if err := p.Run(h.Features.Planner.Complete); err != nil {
		return err
	}

	if err := h.checkLimits(p.State, p.Wanted, p.Earlier); err != nil {
		return err
	}
	err := cmp.Or(
		checkDNSNames(p.State, p.Wanted),
		checkTested(p.State.SettingValue, p.Current, p.Wanted),
		checkInstalled(p.State, p.Current, p.Wanted),
	)
	if err != nil {
		return err
	}

	if err := p.Run(h.Features.Planner.Prepare); err != nil {
		return err
	}
	if err := p.Run(h.Features.Planner.Verify); err != nil {
		return err
	}
	return tuning.Apply(p.Baseline, p.Wanted)
}

// compare adds the changes and warnings to out. It validates the wanted cluster against the available hosts,
// PostgreSQL versions and parameters.
func (h *handlers) compare(ctx context.Context, p *feature.Plan, out *api.ClusterPlan) error {
	state := p.State
	current := p.Current
	wanted := p.Wanted

	preview := h.Parameters.preview(ctx, state, current, wanted)
	changes := manifest.Diff(current, wanted, h.needsRestart(ctx, current, wanted, preview.Reloadable))
	explainTuning(changes, current, wanted)
	if current == nil {
		changes = manifest.WithDefaults(changes, wanted)
	}
	p.Changes = append(changes, p.Changes...)
	for _, review := range h.Features.Planner.Review {
		p.Warnings = append(p.Warnings, review(p)...)
	}

	var refused []*model.Error
	for _, c := range p.Changes {
		if current != nil && c.Effect == manifest.EffectRefused && mutableBeforeInitdb(state, current.Name, c.Path) {
			c.Effect = manifest.EffectCreate
			c.Reason = ""
		}
		if c.Effect == manifest.EffectRefused {
			refused = append(refused, model.Errorf(model.CodeRefused,
				"cannot be changed from %q to %q: %s", c.Old, c.New, c.Reason).At(c.Path))
			continue
		}
		out.Changes = append(out.Changes, api.Change{
			Path:   c.Path,
			From:   c.Old,
			To:     c.New,
			Effect: api.Effect(c.Effect),
			Reason: c.Reason,
		})
	}
	for _, problem := range preview.Problems {
		refused = append(refused, problem.At("spec.postgresql.parameters."+problem.Field))
	}
	refused = append(refused, h.Parameters.validateSessionDefaults(ctx, current, wanted)...)

	lacking, warnings := checkHosts(state, current, wanted)
	refused = append(refused, lacking...)
	out.Warnings = slices.Concat(warnings, preview.Warnings, tuning.Warnings(wanted))
	lacking, warnings = checkVolumes(pointers(state.Hosts()), current, wanted)
	refused = append(refused, lacking...)
	out.Warnings = slices.Concat(out.Warnings, warnings, p.Warnings)
	out.Lockouts = p.Lockouts
	out.Recreates = p.Recreates

	newInitDB := len(wanted.Spec.InitDB) > 0 && (current == nil || !maps.Equal(current.Spec.InitDB, wanted.Spec.InitDB))
	if len(refused) == 0 && newInitDB {
		if problem := h.Parameters.checkInitDB(ctx, state, wanted.Spec); problem != nil {
			refused = append(refused, problem)
		}
	}
	if len(refused) > 0 {
		return joinRefusals(refused)
	}

	if current != nil && current.Status.Rollback != nil {
		noteRollback(out, current.Status.Rollback)
	}
	if needsVirtualIPPool(wanted.Spec) && len(slices.Collect(state.VirtualIPPools())) == 0 {
		out.Warnings = append(out.Warnings,
			"the cluster gets no virtual IP until there is a pool; see pgctl system vip add")
	}
	out.DNSName = names.FromSettings(state.SettingValue).For(wanted).Primary
	if current == nil || wanted.Spec.Instances > current.Spec.Instances {
		out.NewHosts = wanted.Status.Reserved // see checkLimits
		out.Warnings = append(out.Warnings, lowSpaceWarnings(state, wanted)...)
	}
	return nil
}

// planSecrets checks the secrets that a manifest refers to, and those that hold the passwords of its new roles.
func (h *handlers) planSecrets(p *feature.Plan, plan *api.ClusterPlan) error {
	state := p.State
	current := p.Current
	wanted := p.Wanted
	generated, err := h.Secrets.GenerateMissing(*wanted)
	if err != nil {
		return err
	}
	if _, _, err := secrets.Adopt(h.Store, state, wanted, generated); err != nil {
		return err
	}

	plan.Warnings = append(plan.Warnings, secrets.Misplaced(state, wanted, generated)...)
	plan.MissingSecrets, err = h.Features.Secrets.Clusters.CheckCluster(h.Store, state, current, wanted)
	return err
}

// needsVirtualIPPool reports whether a service asks for a virtual IP and has no fixed address.
func needsVirtualIPPool(spec model.ClusterSpec) bool {
	for _, fixed := range spec.VirtualIPs {
		if len(fixed) == 0 {
			return true
		}
	}
	return false
}

// needsRestart returns the test of whether changing a parameter restarts the instances. Agents restart for whatever a
// change of the spec makes pending, so the answer is yes unless a host has confirmed that a reload suffices.
func (h *handlers) needsRestart(
	ctx context.Context, current, wanted *model.Cluster, reloadable []string,
) func(version int, name string) bool {
	if current == nil {
		return nil
	}

	parameters := map[string]string{}
	maps.Copy(parameters, current.Spec.Parameters) // removing one may also require a restart
	maps.Copy(parameters, wanted.Spec.Parameters)
	known := h.Parameters.validate(ctx, wanted.Spec.Version, parameters).NeedsRestart
	return func(_ int, name string) bool {
		if strings.Contains(name, ".") { // only a server that has loaded the extension knows
			return !slices.Contains(reloadable, strings.ToLower(name))
		}
		restart, ok := known[name]
		return restart || !ok
	}
}

// noteRollback adds an earlier rollback to a plan. Any change clears the record, so the plan must have one.
func noteRollback(plan *api.ClusterPlan, r *model.Rollback) {
	plan.Warnings = append(plan.Warnings, r.Summary()+": "+r.Reason)
	if len(plan.Changes) == 0 {
		plan.Changes = []api.Change{{
			Path:   "rollback",
			From:   strings.Join(r.Parameters, ", "),
			Effect: api.EffectNone,
			Reason: "the manifest agrees with the rollback",
		}}
	}
}

func joinRefusals(refused []*model.Error) error {
	if len(refused) == 1 {
		return refused[0]
	}

	var errs []error
	var details []model.Error
	for _, e := range refused {
		errs = append(errs, e)
		details = append(details, *e)
	}
	return &model.Error{Code: model.CodeRefused, Message: errors.Join(errs...).Error(), Details: details}
}

// mutableBeforeInitdb reports whether an otherwise immutable field can still change because the cluster has not been
// initialized.
func mutableBeforeInitdb(state *fsm.State, cluster, path string) bool {
	if l, ok := state.Leadership(cluster); ok && l.SystemID != "" {
		return false
	}
	if c, ok := state.Cluster(cluster); ok && len(c.Status.Replaced) > 0 { // it is being restored in place
		return false
	}
	if path == "spec.postgresql.version" { // an assigned instance has already selected its binaries
		return len(slices.Collect(state.Instances(cluster))) == 0
	}
	return strings.HasPrefix(path, "spec.patroni.initdb")
}

// drift describes the problems of a cluster that are differences between its instances and its spec.
func drift(status api.ClusterStatus) (all []string) {
	for _, p := range slices.Concat(status.Problems, status.Activity) {
		if p.Drift {
			all = append(all, p.Message+": "+p.Reason)
		}
	}
	return all
}
