package adoption

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/api/client"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node"
	"github.com/pgctl/pgctl/node/feature"
	"github.com/pgctl/pgctl/node/features/adoption/preflight"
	"github.com/pgctl/pgctl/node/secrets"
	"github.com/pgctl/pgctl/node/server"
)

type handlers struct {
	feature.Env
	examiner  *preflight.Examiner
	restAPI   http.Handler
	leftovers LeftoversFunc
}

// routes are for admins, since both act on the hosts as root.
func (h handlers) routes() []server.Route {
	return []server.Route{
		{
			Method: http.MethodPost, Path: "/adoptions", Role: model.Admin, Handler: server.WithBody(h.adopt),
			Doc: server.Doc{
				ID: "adoptCluster", Summary: "Take over a Patroni cluster or a plain server where it runs",
				Request: api.AdoptionRequest{}, Response: api.AdoptionPlan{},
			},
		},
		{
			Method: http.MethodPost, Path: "/clusters/{name}/release", Role: model.Admin, Handler: server.WithBody(h.release),
			Doc: server.Doc{
				ID: "releaseCluster", Summary: "Give a cluster back to Patroni, or leave it as plain PostgreSQL",
				Request: api.ReleaseRequest{}, Response: api.ReleasePlan{},
			},
		},
	}
}

func (h handlers) adopt(w http.ResponseWriter, r *http.Request, request api.AdoptionRequest) error {
	ctx := r.Context()
	server.SetAudited(ctx, true)
	server.SetAuditCluster(ctx, request.Name)
	if _, err := server.CurrentView(ctx, true); err != nil {
		return err
	}

	var plan api.AdoptionPlan
	var err error
	if c, exists := h.Store.State().Cluster(request.Name); exists {
		plan, err = h.earlierAdoption(ctx, &c, request)
	} else {
		plan, err = h.newAdoption(ctx, request)
	}
	if err != nil {
		return err
	}
	return server.WriteJSON(w, server.CurrentMeta(h.Store), plan)
}

// earlierAdoption lets a repeated command follow the operation of the first.
func (h handlers) earlierAdoption(
	ctx context.Context, c *model.Cluster, request api.AdoptionRequest,
) (api.AdoptionPlan, error) {
	op := h.Store.State().LastOperation(c.Name, model.OpAdopt)
	isAdopted := op.Phase == model.OpSucceeded && c.Deleted == nil && c.Status.OwnerChange == nil &&
		h.examiner.NamesFormerOwner(ctx, h.Store.State(), request, c)
	if !op.Active() && !isAdopted {
		exists := model.Errorf(model.CodeConflict, "cluster %s already exists", c.Name).At("name").
			WithHint("see pgctl status %s, or choose another name", c.Name)
		return api.AdoptionPlan{}, cmp.Or(c.CheckNoOwnerChange(), error(exists))
	}
	return api.AdoptionPlan{Owner: *c.Status.FormerOwner, Operation: op.ID}, nil
}

func (h handlers) newAdoption(ctx context.Context, request api.AdoptionRequest) (api.AdoptionPlan, error) {
	if request.DryRun { // it logs in to the servers, and runs the patronictl that it finds
		server.SetAuditDetail(ctx, map[string]bool{"dryRun": true, "recover": request.Recover})
		if err := server.AuditRequest(ctx, h.Store); err != nil {
			return api.AdoptionPlan{}, err
		}
	}
	if request.Recover {
		if err := h.examiner.Recover(ctx, request); err != nil {
			return api.AdoptionPlan{}, err
		}
	}
	found, err := h.examiner.Plan(ctx, request)
	if err != nil {
		return api.AdoptionPlan{}, err
	}

	plan := found.Plan
	plan.NeedsRecovery = found.NeedsRecovery
	plan.Manifest = cmp.Or(request.Manifest, plan.Manifest)
	for n := range plan.Owner.Members {
		plan.Owner.Members[n].Instance = fmt.Sprint(request.Name, "-", n)
		plan.Owner.Members[n].Incarnation = node.NewIncarnation()
	}
	plan.Refusals = append(plan.Refusals, h.takenSecrets(found)...)
	if len(plan.Refusals) == 0 && !plan.NeedsRecovery {
		h.checkManifest(ctx, &found, &plan)
	}
	if len(plan.Refusals) == 0 && !plan.NeedsRecovery {
		plan.Refusals, plan.Untried = h.examiner.Rehearse(ctx, &found, request.DryRun)
	}

	switch {
	case request.DryRun:
		return plan, nil
	case len(plan.Refusals) > 0:
		return plan, api.RefusalOf("adopted", plan.Refusals)
	case plan.NeedsRecovery:
		return plan, api.RefusalOf("adopted", []string{"no server runs in " + request.DataDir})
	}

	if err := h.storeSecrets(ctx, found); err != nil {
		return plan, err
	}
	if _, err := h.apply(ctx, &found.Cluster, &plan, false); err != nil {
		return plan, err
	}
	err = h.Store.Linearize(ctx)
	plan.Operation = h.Store.State().LastOperation(request.Name, model.OpAdopt).ID
	return plan, err
}

// checkManifest adds what pgctl diff says about the manifest, and how the cluster that it yields differs from today's.
func (h handlers) checkManifest(ctx context.Context, found *preflight.Result, plan *api.AdoptionPlan) {
	var planned model.Cluster
	result, err := h.apply(context.WithValue(ctx, plannedKey{}, &planned), &found.Cluster, plan, true)
	if err == nil {
		plan.Changes, err = found.Changes(&planned)
	}
	if err != nil {
		plan.Refusals = append(plan.Refusals, strings.Join(strings.Fields(err.Error()), " "))
	}
	for _, c := range plan.Changes {
		plan.Owner.Announced = append(plan.Owner.Announced, c.Subject)
	}
	plan.Owner.Announced = slices.Compact(plan.Owner.Announced)
	for _, c := range result.Clusters {
		plan.Warnings = append(plan.Warnings, c.Warnings...)
	}
}

// takenSecrets refuses to overwrite a secret, which another cluster may use. An earlier attempt has left an equal one.
func (h handlers) takenSecrets(found preflight.Result) (refusals []string) {
	for name, data := range found.Secrets {
		ref := secrets.Ref{Owner: found.Cluster.Owner(), Name: name}
		stored, err := secrets.Open(h.Store, h.Store.State(), ref)
		if err == nil && !maps.EqualFunc(stored, data, bytes.Equal) {
			refusals = append(refusals, fmt.Sprintf("secret %s exists with another content; delete or correct it", ref))
		}
	}
	return refusals
}

func (h handlers) storeSecrets(ctx context.Context, found preflight.Result) error {
	for name, data := range found.Secrets {
		put, err := secrets.Seal(h.Store, secrets.Ref{Owner: found.Cluster.Owner(), Name: name}, data)
		if err != nil {
			return err
		}
		if _, err := h.Store.Apply(ctx, put); err != nil {
			return err
		}
	}
	return nil
}

// examinedKey is the context key of the cluster as it runs, with its FormerOwner. No request from outside has one.
type examinedKey struct{}

// plannedKey is the context key of the cluster into which notePlanned copies the one that would be stored.
type plannedKey struct{}

func notePlanned(p *feature.Plan) (warnings []string) {
	if planned, isAdoption := p.Context.Value(plannedKey{}).(*model.Cluster); isAdoption {
		*planned = *p.Wanted
	}
	return nil
}

func (h handlers) apply(
	ctx context.Context, derived *model.Cluster, plan *api.AdoptionPlan, dryRun bool,
) (api.ApplyResult, error) {
	examined := *derived
	examined.Status.FormerOwner = &plan.Owner
	ctx = server.WithCaller(context.WithValue(ctx, examinedKey{}, &examined), server.CallerFrom(ctx), "adoption")
	return client.NewInProcess(server.Transport{Handler: h.restAPI}).
		Apply(ctx, "manifest", []byte(plan.Manifest), dryRun)
}

// addFormerOwner is the step of a plan that makes the creation of a cluster an adoption. Package preflight has checked
// the manifest, but the installation's defaults have been added since.
func addFormerOwner(p *feature.Plan) ([]string, error) {
	if p.Current != nil {
		if err := p.Current.CheckNoOwnerChange(); err != nil {
			return nil, err
		}
	}
	examined, isAdoption := p.Context.Value(examinedKey{}).(*model.Cluster)
	if !isAdoption {
		return nil, nil
	}

	have := &examined.Spec
	switch want := &p.Wanted.Spec; {
	case p.Current != nil || p.Wanted.Name != examined.Name:
		return nil, model.Invalid("metadata.name", "must be %s, which must not exist yet", examined.Name)
	case want.Pool != have.Pool || want.WALVolume.Pool != have.WALVolume.Pool:
		return nil, model.Invalid("spec.volume", "must name the pools that the data is in")
	}

	p.Wanted.Status.FormerOwner = examined.Status.FormerOwner
	return nil, nil
}
