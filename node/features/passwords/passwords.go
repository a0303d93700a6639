// Package passwords rotates the credentials of a cluster's roles on demand. A rotation without downtime has two steps:
// the first adds a login, and the second ends the earlier credentials once no client uses them.
package passwords

import (
	"net/http"
	"slices"
	"time"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/internal/dryrun"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/feature"
	"github.com/pgctl/pgctl/node/features/clients"
	"github.com/pgctl/pgctl/node/secrets"
	"github.com/pgctl/pgctl/node/server"
	"github.com/pgctl/pgctl/raftstore/fsm"
)

type handler struct {
	feature.Env
	clients *clients.Registry
}

// New returns the feature.
func New(env feature.Env, recent *clients.Registry) feature.Feature {
	return feature.Feature{Routes: []server.Route{{
		Method: "POST", Path: "/clusters/{name}/rotations", Role: model.Operator, Scope: server.ScopeCluster,
		Handler: server.WithBody(handler{env, recent}.rotate),
		Doc: server.Doc{
			ID: "rotateCredentials", Summary: "Add a login to declared roles, or end their earlier credentials",
			Description: "A role that cannot take the step has a refusal, and does not hold up the others.",
			Request:     api.RotationRequest{}, Response: api.Rotations{}, Params: []string{server.DryRunDoc},
		},
	}}}
}

func (h handler) rotate(w http.ResponseWriter, r *http.Request, request api.RotationRequest) error {
	ctx := r.Context()
	server.SetAuditDetail(ctx, request)
	view, c, err := server.ReadCluster(r)
	if err != nil {
		return err
	}
	roles, err := rolesOf(request, &c.Spec)
	if err != nil {
		return err
	}

	var seen usage
	if request.Step == api.StepRetire {
		seen.clients, seen.err = h.clients.Recent(ctx, view.State, c)
	}
	out := api.Rotations{Meta: view.Meta, Cluster: c.Name, Roles: []api.RoleRotation{}}
	var rows []model.Secret
	for _, role := range roles {
		rotated, err := secrets.Rotate(h.Store, view.State, c, role, request.Step, time.Now())
		if err != nil {
			return err
		}
		rotated = judge(rotated, request, c, seen)
		out.Roles = append(out.Roles, rotated.RoleRotation)
		rows = append(rows, rotated.Rows...)
	}

	if len(rows) == 0 {
		server.SetUnchanged(ctx)
		return server.WriteJSON(w, out.Meta, out)
	}
	index, err := server.Commit(ctx, h.Store, fsm.PutSecrets{Secrets: rows, IfUnchanged: true})
	if err != nil {
		return err
	}
	if !dryrun.Is(ctx) {
		out.Meta = api.Meta{Index: index}
		out.Operation = h.Store.State().RotationOf(c.Name, rows[0].User, index) // all rows take effect together
	}
	return server.WriteJSON(w, out.Meta, out)
}

// rolesOf returns those that a request is about.
func rolesOf(request api.RotationRequest, spec *model.ClusterSpec) ([]string, error) {
	if !slices.Contains([]api.RotationStep{api.StepAddLogin, api.StepRetire, api.StepReplace}, request.Step) {
		return nil, model.Invalid("step", "must be %s, %s or %s", api.StepAddLogin, api.StepRetire, api.StepReplace)
	}

	roles := spec.ApplicationRoles()
	if request.Role == "" {
		flags := spec.Roles()
		return slices.DeleteFunc(roles, func(role string) bool {
			return slices.Contains(spec.Rotation.Never, role) || slices.Contains(flags[role], "NOLOGIN")
		}), nil
	}
	if !slices.Contains(roles, request.Role) {
		return nil, model.Errorf(model.CodeNotFound, "the manifest declares no role %.80q for applications", request.Role).
			Suggest(request.Role, roles)
	}
	return []string{request.Role}, nil
}
