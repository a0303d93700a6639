package operations

import (
	"fmt"
	"net/http"
	"slices"
	"strconv"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/server"
	"github.com/pgctl/pgctl/raftstore/fsm"
)

// Routes returns the routes that list, read and cancel operations. Those of another team are not found.
func Routes(store fsm.Store, kinds Kinds) []server.Route {
	h := handlers{store, kinds}
	routes := []server.Route{
		{Method: "GET", Path: "/operations", Role: model.Viewer, Handler: server.WithSelection(h.list), Doc: server.Doc{
			ID: "listOperations", Summary: "List active and recent operations", Blocking: true, Response: api.Operations{},
			Params: []string{
				"cluster: only those of this cluster", "active=true: only those that have not ended", server.SelectorDoc,
			},
		}},
		{Method: "GET", Path: "/operations/{id}", Role: model.Viewer, Handler: server.WithView(h.get), Doc: server.Doc{
			ID: "getOperation", Summary: "Get an operation", Blocking: true, Response: api.OperationResult{},
		}},
		{Method: "POST", Path: "/operations/{id}/cancel", Role: model.Operator, Handler: h.cancel, Doc: server.Doc{
			ID: "cancelOperation", Summary: "Cancel an operation", Response: api.OperationResult{},
			Params: []string{server.DryRunDoc},
		}},
	}

	for i := range routes {
		routes[i].Scope = server.ScopeHandler
	}
	return routes
}

type handlers struct {
	store fsm.Store
	kinds Kinds
}

// isVisible goes by the cluster's current team, or by its last one once it has been purged.
func isVisible(r *http.Request, state *fsm.State, op model.Operation) bool {
	if c, exists := state.Cluster(op.Cluster); exists {
		op.Team = c.Team
	}
	return server.MayAccess(server.CallerFrom(r.Context()), op.Team)
}

func (h handlers) list(w http.ResponseWriter, r *http.Request, view server.View) error {
	name := r.URL.Query().Get("cluster")
	onlyActive := r.URL.Query().Get("active") == "true"
	all := slices.DeleteFunc(view.State.Operations(name), func(op model.Operation) bool {
		return !isVisible(r, view.State, op) || !view.Selects(op.Cluster) || (onlyActive && !op.Active())
	})

	if name != "" && len(all) == 0 {
		_, exists := view.State.Cluster(name)
		if !exists || !isVisible(r, view.State, model.Operation{Cluster: name}) {
			return model.Errorf(model.CodeNotFound, "cluster %.80s does not exist", name)
		}
	}
	return server.WriteJSON(w, view.Meta, api.Operations{Meta: view.Meta, Operations: append([]model.Operation{}, all...)})
}

func find(r *http.Request, state *fsm.State) (model.Operation, error) {
	id, err := strconv.ParseUint(r.PathValue("id"), 10, 64)
	if err != nil {
		return model.Operation{}, model.Invalid("id", "%.40q is not the number of an operation", r.PathValue("id"))
	}

	op, exists := state.Operation(model.OperationID(id))
	if !exists || !isVisible(r, state, op) {
		return model.Operation{}, model.Errorf(model.CodeNotFound, "operation %d does not exist", id).
			WithHint("see pgctl operation list")
	}
	return op, nil
}

func (h handlers) get(w http.ResponseWriter, r *http.Request, view server.View) error {
	op, err := find(r, view.State)
	if err != nil {
		return err
	}
	return server.WriteJSON(w, view.Meta, api.OperationResult{Meta: view.Meta, Operation: op})
}

func (h handlers) cancel(w http.ResponseWriter, r *http.Request) error {
	view, err := server.CurrentView(r.Context(), true)
	if err != nil {
		return err
	}
	state := view.State
	op, err := find(r, state)
	if err != nil {
		return err
	}
	server.SetAuditDetail(r.Context(), map[string]any{"cluster": op.Cluster, "kind": op.Kind})

	switch {
	case !op.Active():
		server.SetUnchanged(r.Context())
		message := fmt.Sprintf("%s has already ended: %s", op, op.Phase)
		return server.WriteJSON(w, view.Meta, api.OperationResult{Meta: view.Meta, Operation: op, Message: message})
	case h.kinds[op.Kind].Cancel == nil:
		return model.Errorf(model.CodeRefused, "%s cannot be canceled once it has been accepted", op)
	}
	commands, err := h.kinds[op.Kind].Cancel(state, op)
	if err != nil {
		return err
	}

	caller := server.CallerFrom(r.Context()).Name
	// It comes first, because the other commands may end the operation in their own words.
	ending := []fsm.Command{
		fsm.CancelOperation{ID: op.ID, Reason: "canceled by " + caller},
		fsm.Eventf(op.Cluster, model.SeverityInfo, model.EventOperationCanceled, "%s was canceled by %s", op, caller),
	}
	index, err := server.Commit(r.Context(), h.store, append(ending, commands...)...)
	if err != nil {
		return err
	}

	meta := api.Meta{Index: index}
	op, _ = h.store.State().Operation(op.ID)
	return server.WriteJSON(w, meta, api.OperationResult{Meta: meta, Operation: op, Changed: true})
}
