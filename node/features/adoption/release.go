package adoption

import (
	"fmt"
	"net/http"
	"slices"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/feature"
	"github.com/pgctl/pgctl/node/features/adoption/plain"
	"github.com/pgctl/pgctl/node/server"
	"github.com/pgctl/pgctl/node/successor"
	"github.com/pgctl/pgctl/raftstore/fsm"
)

func (h handlers) release(w http.ResponseWriter, r *http.Request, request api.ReleaseRequest) error {
	ctx := r.Context()
	name := r.PathValue("name")
	server.SetAudited(ctx, !request.DryRun)
	server.SetAuditCluster(ctx, name)
	view, err := server.CurrentView(ctx, true)
	if err != nil {
		return err
	}
	c, exists := view.Cluster(name)
	op := view.State.LastOperation(name, model.OpRelease)
	switch {
	case !exists && op.Phase == model.OpSucceeded && server.MayAccess(server.CallerFrom(ctx), op.Team):
		return server.WriteJSON(w, view.Meta, api.ReleasePlan{Members: []model.Member{}, Operation: op.ID})
	case !exists:
		return view.NotFound(name)
	}

	if o := c.Status.OwnerChange; op.Active() && o != nil {
		return server.WriteJSON(w, view.Meta, api.ReleasePlan{Scope: o.Scope, Members: o.Members, Operation: op.ID})
	}

	l, _ := view.State.Leadership(name)
	instances := slices.Collect(view.State.Instances(name))
	plan := planRelease(c, &l, instances, h.LiveStatus(name), request.Plain)
	if plan.Scope == "" && len(plan.Refusals) == 0 {
		refusals, warnings := plain.Describe(view.State, c)
		plan.Refusals = refusals
		plan.Warnings = append(plan.Warnings, warnings...)
	}
	plan.Warnings = append(plan.Warnings, whatStays(h.leftovers(ctx, view.State, c))...)
	if err := view.State.Admit(model.Operation{Cluster: name, Kind: model.OpRelease}); err != nil {
		plan.Refusals = append(plan.Refusals, model.Message(err))
	}
	if len(plan.Refusals) == 0 { // the next owner starts the same data with the same programs
		primary := successor.Successor{Instance: l.PrimaryAmong(instances)}
		if err := successor.Confirm(ctx, h.Peers, view.State, primary); err != nil {
			plan.Refusals = append(plan.Refusals, model.Message(err))
		}
	}
	if request.DryRun {
		return server.WriteJSON(w, view.Meta, plan)
	}
	if len(plan.Refusals) > 0 {
		return api.RefusalOf("released", plan.Refusals)
	}

	_, err = server.Commit(ctx, h.Store, fsm.StartRelease{
		Cluster: name,
		Expect:  c.Revision,
		Epoch:   l.Epoch,
		Scope:   plan.Scope,
		Members: plan.Members,
	})
	if err != nil {
		return err
	}
	if err := h.Store.Linearize(ctx); err != nil {
		return err
	}
	plan.Operation = h.Store.State().LastOperation(name, model.OpRelease).ID
	return server.WriteJSON(w, server.CurrentMeta(h.Store), plan)
}

// planRelease returns the plan that gives a cluster back to Patroni if it came from there, unless asPlain is set.
func planRelease(
	c *model.Cluster, l *model.Leadership, instances []model.Instance, live []api.LiveStatus, asPlain bool,
) api.ReleasePlan {
	plan := api.ReleasePlan{Refusals: obstacles(c, l, instances, live)}
	var former []model.Member
	if owner := c.Status.FormerOwner; owner != nil && owner.Scope != "" && !asPlain {
		former = owner.Members
		plan.Scope = owner.Scope
		plan.Refusals = append(plan.Refusals, obstaclesForPatroni(owner, l, instances)...)
		plan.Warnings = []string{
			"Patroni gets the parameters and slots that have changed; its pg_hba, passwords and durability are its own",
			"what pgctl has provided ends: its backups, pooler, own virtual IPs and DNS names; existing backups stay",
		}
		if c.Spec.ArchiveCommand != "" {
			plan.Warnings = append(plan.Warnings,
				"archiving goes on, but your tool's backups need the former data directory again (pg1-path in pgBackRest)")
		}
	}

	for _, i := range instances {
		m, _ := model.MemberOn(former, i.Host)
		m.Host = i.Host
		m.Instance = i.Name
		m.Incarnation = i.Incarnation
		m.Checkpoint = 0

		at := len(plan.Members)
		if i.Incarnation == l.Primary {
			at = 0
		}
		plan.Members = slices.Insert(plan.Members, at, m)
	}
	return plan
}

// whatStays returns the warnings about the leftovers of a cluster that is released.
func whatStays(leftovers []string) (warnings []string) {
	for _, leftover := range leftovers {
		warnings = append(warnings, "this stays: "+leftover)
	}
	return append(warnings, "the instances' logs stay; pgctl cluster leftover list without a name then shows all that "+
		"has stayed, and pgctl cluster leftover delete frees its space")
}

// obstacles returns why a cluster cannot be released at all.
func obstacles(
	c *model.Cluster, l *model.Leadership, instances []model.Instance, live []api.LiveStatus,
) (all []string) {
	switch {
	case c.Deleted != nil || c.Spec.Instances == 0 || l.Phase != model.Steady:
		return []string{"it has no primary that takes writes"}
	case c.Status.Migration != nil || model.IsFollower(c.Name):
		return []string{"its import or online upgrade has not been finished"}
	case c.Source != model.Manual:
		return []string{fmt.Sprintf("%s would create it again; take it over with pgctl apply first", c.Source.Label())}
	}

	for _, i := range instances {
		isReady := func(s api.LiveStatus) bool {
			isFresh := s.Incarnation == i.Incarnation && s.AgeMs < api.HeartbeatTimeout.Milliseconds()
			return isFresh && s.Open && (i.Incarnation == l.Primary || (s.Streaming && !s.Lagging))
		}
		if !slices.ContainsFunc(live, isReady) || i.Desired != model.DesiredRunning {
			all = append(all, fmt.Sprintf("%s on %s is down, behind or leaving", i.Name, i.Host))
		}
	}
	return all
}

func obstaclesForPatroni(owner *model.FormerOwner, l *model.Leadership, instances []model.Instance) (all []string) {
	if l.SystemID != owner.SystemID {
		all = append(all, "a major upgrade has changed the system identifier that Patroni knows; use --plain")
	}
	for _, i := range instances {
		if _, wasMember := model.MemberOn(owner.Members, i.Host); !wasMember {
			all = append(all, fmt.Sprintf("%s is on %s, which had no member; move it, or use --plain", i.Name, i.Host))
		}
	}
	return all
}

// warnOfUpgrade says in the plan of a major upgrade what obstaclesForPatroni will say afterwards.
func warnOfUpgrade(p *feature.Plan) (warnings []string) {
	if p.Current == nil || p.Wanted.Spec.Version <= p.Current.Spec.Version {
		return nil
	}
	if owner := p.Current.Status.FormerOwner; owner == nil || owner.Scope == "" {
		return nil
	}
	return []string{"after the upgrade, pgctl release cannot give the cluster back to Patroni, which knows another " +
		"system identifier; only pgctl release --plain remains"}
}
