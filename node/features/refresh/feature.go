// Package refresh gives a copy the present data of its source, on demand or by spec.clone.refresh.
//
// A refresh first makes an ordinary clone of the source, the draft, and masks that. The draft has an OS user of its own
// and belongs to the source's team, so the copy's superusers never see what the mask has not passed. The copy is then
// restored in place from the running draft, which is deleted afterwards. All state is in the store: the operation
// names the draft.
package refresh

import (
	"net/http"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/feature"
	"github.com/pgctl/pgctl/node/operations"
	"github.com/pgctl/pgctl/node/server"
	"github.com/pgctl/pgctl/node/service"
)

// New returns the feature. handler serves the REST API, through which it creates drafts.
func New(env feature.Env, handler http.Handler) feature.Feature {
	r := refresher{store: env.Store, handler: handler, hostStatus: env.HostStatus}
	return feature.Feature{
		Routes: []server.Route{{
			Method: "POST", Path: "/clusters/{name}/refresh", Role: model.Operator, Scope: server.ScopeCluster,
			Handler: r.serve,
			Doc: server.Doc{
				ID: "refreshCopy", Summary: "Replace the data of a copy by the present, masked data of its source",
				Description: "The caller must also have access to the source.",
				Response:    api.ChangeResult{}, Params: []string{server.DryRunDoc},
			},
		}},
		LeaderControllers: []service.Controller{r.controller(), r.scheduler()},
		Planner:           feature.Planner{Prepare: []feature.Step{checkManifest}},
		Operations:        operations.Kinds{model.OpRefresh: {Cancel: cancel}},
	}
}

func (r refresher) serve(w http.ResponseWriter, request *http.Request) error {
	view, c, err := server.ReadCluster(request)
	if err != nil {
		return err
	}
	source, found := view.Cluster(c.Spec.Clone.Cluster)
	if !found {
		source = nil
	}
	if err := checkRefresh(c, source); err != nil {
		return err
	}

	if op := view.State.LastOperation(c.Name, model.OpRefresh); op.Active() {
		out := api.ChangeResult{Message: "the refresh of " + c.Name + " is already in progress", Operation: op.ID}
		return server.WriteResult(w, request, view.Meta.Index, out)
	}
	op, err := operations.Start(request.Context(), r.store, newOperation(c))
	if err != nil {
		return err
	}
	return server.WriteResult(w, request, op.Index, api.ChangeResult{
		Changed: true, Message: c.Name + " is being refreshed from " + source.Name, Plan: stepsOf(c), Operation: op.ID,
	})
}
