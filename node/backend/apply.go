package backend

import (
	"context"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/internal/dryrun"
	"github.com/pgctl/pgctl/manifest"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/model/settings"
	"github.com/pgctl/pgctl/node/feature"
	"github.com/pgctl/pgctl/node/secrets"
	"github.com/pgctl/pgctl/node/server"
	"github.com/pgctl/pgctl/node/service"
	"github.com/pgctl/pgctl/raftstore/fsm"
)

// apply plans all documents before it writes any, so that an invalid manifest changes nothing.
func (h *handlers) apply(w http.ResponseWriter, r *http.Request) error {
	dryRun := dryrun.Is(r.Context())
	if !dryRun {
		if err := server.RequireRole(r.Context(), model.Operator); err != nil {
			return err
		}
	}
	claim, err := readClaim(r)
	if err != nil {
		return err
	}

	release, err := server.AdmitPlan(r)
	if err != nil {
		return err
	}
	defer release()

	documents, classes, err := h.readDocuments(r, dryRun)
	if err != nil {
		return err
	}
	view, err := server.CurrentView(r.Context(), !dryRun)
	if err != nil {
		return err
	}
	if err := checkRevision(r, view, documents); err != nil {
		return err
	}

	desired, plans, err := h.planDocuments(feature.WithUnstored(r.Context(), classes), view, documents, claim, dryRun)
	if err != nil {
		return err
	}
	release()

	out := api.ApplyResult{Meta: view.Meta, DryRun: dryRun, Clusters: plans}
	changes := false
	for i := range out.Clusters {
		if dryRun || out.Clusters[i].Action == api.ActionNone {
			continue
		}
		changes = true
		server.SetAuditCluster(r.Context(), desired[i].Name)
		server.SetAuditChanges(r.Context(), out.Clusters[i].Changes)
		index, err := h.storeCluster(r.Context(), desired[i], out.Clusters[i], claim.TakeOver)
		if err != nil {
			return err // earlier clusters stay applied; a retry is safe
		}
		out.Clusters[i].Revision = index
		out.Meta = api.Meta{Index: index}
	}
	server.SetAudited(r.Context(), changes) // a no-op is not audited

	if !dryRun {
		isChanged := func(p api.ClusterPlan) bool { return p.Action != api.ActionNone }
		h.reconcile(r.Context(), slices.DeleteFunc(slices.Clone(out.Clusters), isChanged))
	}
	return server.WriteJSON(w, out.Meta, out)
}

// planDocuments returns the cluster to store and the plan for each document. Each plan counts the clusters before it.
func (h *handlers) planDocuments(
	ctx context.Context, view server.View, documents []manifest.Document, claim api.Claim, dryRun bool,
) ([]model.Cluster, []api.ClusterPlan, error) {
	desired := make([]model.Cluster, len(documents))
	plans := make([]api.ClusterPlan, len(documents))
	seen := map[string]bool{}
	for i, d := range documents {
		if seen[d.Cluster.Name] {
			return nil, nil, model.Errorf(model.CodeInvalid, "cluster %s is defined twice", d.Cluster.Name).At("metadata.name")
		}
		seen[d.Cluster.Name] = true

		plan, err := h.plan(ctx, view, &d.Cluster, desired[:i], claim, dryRun)
		if err != nil {
			return nil, nil, err
		}
		plan.Warnings = append(warningsOf(d), plan.Warnings...)
		desired[i] = d.Cluster
		plans[i] = plan
	}
	return desired, plans, nil
}

// checkRevision enforces ?revision=, if it is given. The store then enforces the revision that view has.
func checkRevision(r *http.Request, view server.View, documents []manifest.Document) error {
	if !r.URL.Query().Has("revision") {
		return nil
	}
	expected, err := server.ParseUint(r.URL.Query().Get("revision"), "revision")
	if err != nil {
		return err
	}
	if len(documents) != 1 {
		return model.Invalid("revision", "the manifest must have exactly one cluster, but has %d", len(documents))
	}

	name := documents[0].Cluster.Name
	switch c, exists := view.Cluster(name); {
	case !exists && expected != 0:
		return view.NotFound(name)
	case !exists || c.Revision == expected:
		return nil
	case expected != 0:
		return model.Errorf(model.CodeConflict, "cluster %s has changed since it was read", name).At("revision").
			WithHint("it is at revision %d, not %d; read it again", c.Revision, expected)
	case c.Deleted != nil:
		return model.Errorf(model.CodeConflict, "a deleted cluster still has the name %s", name).At("metadata.name").
			WithHint("choose another name, or undelete that cluster")
	}
	return model.Errorf(model.CodeConflict, "cluster %s already exists", name).At("metadata.name").
		WithHint("choose another name")
}

// reconcileTimeout bounds how long apply waits for the primaries.
const reconcileTimeout = 3 * time.Second

// reconcile makes applying an unchanged manifest restore its roles, passwords and privileges. A primary that fails to
// respond in time does so by itself later, and reports a failure in the cluster's status.
func (h *handlers) reconcile(ctx context.Context, plans []api.ClusterPlan) {
	ctx, cancel := context.WithTimeout(ctx, reconcileTimeout)
	defer cancel()
	service.Each(plans, func(_ int, p api.ClusterPlan) {
		if err := h.Controller.Reconcile(ctx, p.Name); err != nil {
			h.Log.Info("failed to reconcile a cluster", "cluster", p.Name, "error", err)
		}
	})
}

// putCluster creates or replaces a cluster, provided that the revision in the body is current.
func (h *handlers) putCluster(w http.ResponseWriter, r *http.Request, desired model.Cluster) error {
	if name := r.PathValue("name"); desired.Name != name {
		return model.Errorf(model.CodeInvalid, "cluster name %q in the body does not match %q in the path",
			desired.Name, name).At("name")
	}
	if desired.Deleted != nil {
		return model.Errorf(model.CodeInvalid, "this field is read-only").At("deleted").WithHint("use DELETE")
	}
	claim, err := readClaim(r)
	if err != nil {
		return err
	}

	release, err := server.AdmitPlan(r)
	if err != nil {
		return err
	}
	defer release()

	document, err := manifest.Normalize(&desired, h.parseOptions(r.Context()))
	if err != nil {
		return err
	}
	view, err := server.CurrentView(r.Context(), true)
	if err != nil {
		return err
	}

	expected := desired.Revision
	desired = document.Cluster
	plan, err := h.plan(r.Context(), view, &desired, nil, claim, false)
	if err != nil {
		return err
	}
	release()

	server.SetAuditChanges(r.Context(), plan.Changes)
	if expected != desired.Revision {
		return model.Errorf(model.CodeConflict, "the cluster is at revision %d, not %d", desired.Revision, expected).
			At("revision").WithHint("fetch the cluster again and retry; use revision 0 to create one")
	}
	if _, err := h.storeCluster(r.Context(), desired, plan, claim.TakeOver); err != nil {
		return err
	}

	view, err = server.CurrentView(r.Context(), true)
	if err != nil {
		return err
	}
	c, ok := view.Cluster(desired.Name)
	if !ok {
		return view.NotFound(desired.Name)
	}
	out, err := h.clusterDetail(view, c)
	if err != nil {
		return err
	}
	return server.WriteJSON(w, out.Meta, out)
}

// storeCluster stores a cluster together with the passwords of its new roles, which are generated unless a secret
// provides them.
func (h *handlers) storeCluster(
	ctx context.Context, cluster model.Cluster, plan api.ClusterPlan, takeOver bool,
) (uint64, error) {
	// The plan did not see the clusters that precede this one in the same manifest.
	if err := checkDNSNames(h.Store.State(), &cluster); err != nil {
		return 0, err
	}

	for _, before := range h.Features.Planner.BeforeStore {
		before(ctx, h.Store, &cluster)
	}

	generated, err := h.Secrets.GenerateMissing(cluster)
	if err != nil {
		return 0, err
	}
	passwords, adopted, err := secrets.Adopt(h.Store, h.Store.State(), &cluster, generated)
	if err != nil {
		return 0, err
	}

	cluster.Status.OSUser = h.proposeOSUser(&cluster)
	index, err := h.commitWithRoom(ctx, cluster, func(cluster model.Cluster) (uint64, error) {
		put := fsm.PutCluster{Cluster: cluster, Expect: &cluster.Revision, Secrets: passwords, TakeOver: takeOver}
		put.KeepSecrets = h.Store.State().LeavesSecrets(&cluster)
		return server.Commit(ctx, h.Store, slices.Concat(adopted, []fsm.Command{put}, changeEvent(plan))...)
	})
	if err != nil || dryrun.Is(ctx) {
		return index, err
	}
	return index, h.followUp(ctx, plan)
}

// followUp carries out the parts of a plan that the store does not hold.
func (h *handlers) followUp(ctx context.Context, plan api.ClusterPlan) error {
	for _, after := range h.Features.Planner.AfterStore {
		if err := after(ctx, plan); err != nil {
			return err
		}
	}

	if len(plan.Recreates) > 0 { // they lack their settings, privileges and extensions
		h.reconcile(ctx, []api.ClusterPlan{plan})
	}
	return nil
}

// changeEvent returns the event for the change of an existing cluster's spec, if any. Viewers can read it, so it has
// no values.
func changeEvent(plan api.ClusterPlan) []fsm.Command {
	var paths []string
	for _, c := range plan.Changes {
		if strings.HasPrefix(c.Path, "spec.") {
			paths = append(paths, c.Path)
		}
	}

	if plan.Action != api.ActionChange || len(paths) == 0 {
		return nil
	}
	return []fsm.Command{
		fsm.Eventf(plan.Name, model.SeverityInfo, model.EventSpecChanged, "changed %.500s", strings.Join(paths, ", ")),
	}
}

// proposeOSUser returns the OS user to ask for in case the cluster is new, or 0.
func (h *handlers) proposeOSUser(cluster *model.Cluster) model.OSUser {
	staysPostgres := cluster.Status.FormerOwner != nil || cluster.Spec.NeedsPostgresUser()
	if !h.Units || staysPostgres || !settings.IsolateClusters.Get(h.Store.State().SettingValue) {
		return 0
	}
	return model.PreferredOSUser(cluster.Name)
}
