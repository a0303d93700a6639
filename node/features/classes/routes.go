package classes

import (
	"net/http"
	"slices"
	"time"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/manifest"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/features/waves"
	"github.com/pgctl/pgctl/node/server"
	"github.com/pgctl/pgctl/raftstore/fsm"
)

const planTimeout = 5 * time.Minute

func (s Service) routes() []server.Route {
	params := []string{server.DryRunDoc, api.ConfirmParam + ": a class whose shorter retention is accepted"}
	return []server.Route{
		{Method: "GET", Path: "/classes", Role: model.Viewer, Handler: server.WithView(list), Doc: server.Doc{
			ID: "listClasses", Summary: "List the classes, their members, and the violations of rules", Blocking: true,
			Response: api.Classes{},
		}},
		{
			Method: "POST", Path: "/classes", Role: model.Admin, Timeout: planTimeout, Handler: server.WithBody(s.apply),
			Doc: server.Doc{
				ID: "applyClasses", Summary: "Create or replace the classes in a manifest, and begin their rollouts",
				Request: api.ClassesRequest{}, Response: api.ClassesResult{}, Params: params,
			},
		},
		{Method: "DELETE", Path: "/classes/{name}", Role: model.Admin, Handler: s.delete, Doc: server.Doc{
			ID: "deleteClass", Summary: "Delete a class that no cluster has", Response: api.ChangeResult{},
			Params: []string{server.DryRunDoc},
		}},
		{
			Method: "POST", Path: "/rollouts/{name}/revert", Role: model.Admin, Timeout: planTimeout, Handler: s.revert,
			Doc: server.Doc{
				ID: "revertRollout", Summary: "Take the change of a class back", Response: api.ClassesResult{}, Params: params,
			},
		},
	}
}

func list(w http.ResponseWriter, r *http.Request, view server.View) error {
	out := api.Classes{Meta: view.Meta, Classes: []api.ClassDetail{}}
	members := map[string][]api.ClassMember{} // by class
	for c := range view.Clusters() {
		if c.Deleted != nil || model.IsFollower(c.Name) {
			continue
		}
		out.Violations = append(out.Violations, violations(view.State, c.Declared(), c.Status.Inherited)...)
		if class, exists := view.State.Class(c.Spec.Class); exists {
			members[class.Name] = append(members[class.Name], describeMember(c, class))
		}
	}

	for class := range view.State.Classes() {
		if !server.CallerFrom(r.Context()).IsAdmin() { // its members' operators can read what their clusters have
			class.Spec = manifest.RedactClass(class.Spec)
		}
		text, err := manifest.EncodeClass(class)
		if err != nil {
			return err
		}
		out.Classes = append(out.Classes, api.ClassDetail{
			Class: class, Manifest: string(text), Default: class.Name == defaultClass.Get(view.State.SettingValue),
			Members: append([]api.ClassMember{}, members[class.Name]...),
		})
	}
	return server.WriteJSON(w, view.Meta, out)
}

func describeMember(c *model.Cluster, class model.Class) api.ClassMember {
	member := api.ClassMember{Cluster: c.Name, Behind: !c.Follows(class.Spec)}
	for _, o := range manifest.Origins(c) {
		if o.Overrides != "" {
			member.Overrides = append(member.Overrides, o.Path)
		}
	}
	return member
}

func (s Service) apply(w http.ResponseWriter, r *http.Request, request api.ClassesRequest) error {
	wanted, err := manifest.ParseClasses("manifest", []byte(request.Manifest))
	if err != nil {
		return err
	}
	view, err := server.CurrentView(r.Context(), true)
	if err != nil {
		return err
	}

	var changes []change
	for _, class := range wanted {
		c, err := s.planChange(r.Context(), view.State, class, nil)
		if err != nil {
			return err
		}
		changes = append(changes, c)
	}
	return s.commit(w, r, view, changes...)
}

func (s Service) revert(w http.ResponseWriter, r *http.Request) error {
	view, err := server.CurrentView(r.Context(), true)
	if err != nil {
		return err
	}
	rollout, exists := waves.Find(view.State, r.PathValue("name"))
	if !exists {
		return waves.NotFound(r.PathValue("name"))
	}
	if err := checkRevertible(view.State, rollout); err != nil {
		return err
	}

	c, err := s.planChange(r.Context(), view.State, model.Class{Name: rollout.Subject, Spec: *rollout.Before}, &rollout)
	if err != nil {
		return err
	}
	return s.commit(w, r, view, c)
}

func checkRevertible(state *fsm.State, r model.FleetRollout) error {
	class, exists := state.Class(r.Subject)
	switch {
	case r.Work == model.FleetCommit:
		return model.Errorf(model.CodeRefused, "rollout %s is of a commit", r.Name).WithHint("revert that in git")
	case r.Work != model.FleetClass:
		return model.Errorf(model.CodeRefused, "a restart cannot be taken back").
			WithHint("pgctl rollout cancel %s ends the rollout", r.Name)
	case r.Before == nil || !exists || class.Revision > r.Revision || (r.Ended() && r.Phase != model.FleetDone):
		return model.Errorf(model.CodeConflict, "rollout %s is not the latest change of class %s, or is itself a revert",
			r.Name, r.Subject).WithHint("apply the version of the class that you want")
	}
	return nil
}

// commit stores all changes or none, and responds with their plans.
func (s Service) commit(w http.ResponseWriter, r *http.Request, view server.View, changes ...change) error {
	out := api.ClassesResult{Meta: view.Meta}
	var commands []fsm.Command
	for _, c := range changes {
		out.Classes = append(out.Classes, c.plan)
		commands = append(commands, c.commands...)
		server.SetAuditChanges(r.Context(), c.plan.Changes)
	}
	if len(commands) == 0 {
		server.SetUnchanged(r.Context())
		return server.WriteJSON(w, out.Meta, out)
	}

	index, err := server.Commit(r.Context(), s.store, commands...)
	if err != nil {
		return err
	}
	out.Meta = api.Meta{Index: index}
	return server.WriteJSON(w, out.Meta, out)
}

func (s Service) delete(w http.ResponseWriter, r *http.Request) error {
	view, err := server.CurrentView(r.Context(), true)
	if err != nil {
		return err
	}

	name := r.PathValue("name")
	if names := classNames(view.State); !slices.Contains(names, name) {
		return server.WriteUnchanged(w, r, view, server.Gone("class", name, names))
	}
	if name == defaultClass.Get(view.State.SettingValue) {
		return model.Errorf(model.CodeRefused, "class %s is the default", name).
			WithHint("change the setting %s first", defaultClass.Name)
	}
	return server.CommitChange(w, r, s.store, "class "+name+" is deleted", fsm.DeleteClass{Name: name})
}
