package secrets

import (
	"bytes"
	"cmp"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/server"
	"github.com/pgctl/pgctl/raftstore/fsm"
)

// Routes returns the routes of /v1/secrets. An operator may list, store and delete the secrets of clusters, and read
// the credentials of model.ClusterSpec.ApplicationRoles. Reading other values, choosing the password of a role and
// changing a secret of the installation need an admin.
func Routes(store fsm.Store, checks Checks, live LiveFunc) []server.Route {
	h := handlers{store, checks, live}
	team := []string{"team: a team, or _installation for the secrets of settings; default is the caller's team, if any"}
	routes := []server.Route{
		{Method: "GET", Path: "/secrets", Role: model.Operator, Handler: h.list, OnServer: true, Doc: server.Doc{
			ID: "listSecrets", Summary: "List secrets without values", Blocking: true, Response: api.Secrets{}, Params: team,
		}},
		{Method: "POST", Path: "/secrets", Role: model.Operator, Handler: server.WithBody(h.put), Doc: server.Doc{
			ID: "putSecrets", Summary: "Create or replace secrets, either all or none", Request: api.SecretsRequest{},
			Response: api.SecretsResult{}, Params: []string{server.ConfirmDoc},
		}},
		{Method: "GET", Path: "/secrets/{name}", Role: model.Operator, Handler: h.get, AuditReads: true, Doc: server.Doc{
			ID: "getSecret", Summary: "Get a secret with its values", Description: OperatorsPasswords,
			Response: api.SecretDetail{}, Params: team,
		}},
		{Method: "DELETE", Path: "/secrets/{name}", Role: model.Operator, Handler: h.delete, Doc: server.Doc{
			ID: "deleteSecret", Summary: "Delete a secret that nothing needs", Response: api.ChangeResult{},
			Params: []string{team[0], server.ConfirmDoc, server.DryRunDoc},
		}},
	}

	for i := range routes {
		routes[i].Scope = server.ScopeHandler
	}
	return routes
}

type handlers struct {
	store  fsm.Store
	checks Checks
	live   LiveFunc
}

// ownerOf returns the owner that a request is about, which defaults to the caller's team.
func ownerOf(r *http.Request, requested model.Owner) (model.Owner, error) {
	caller := server.CallerFrom(r.Context())
	switch {
	case requested == "" && strings.Contains(caller.Team, ","):
		return "", model.Invalid("team", "%s is in several teams: %s", caller.Name, caller.Team).
			WithHint("name one with --team, or with the label team of a Secret")
	case requested != "" && !server.MayAccess(caller, string(requested)):
		return "", server.Forbidden("permission denied: %s is restricted to team %s", caller.Name, caller.Team)
	}
	return cmp.Or(requested, model.Owner(caller.Team)), nil
}

func requireAdmin(r *http.Request, what string) error {
	if caller := server.CallerFrom(r.Context()); !caller.Role.Includes(model.Admin) {
		return server.Forbidden("permission denied: %s has role %s, but %s requires role admin",
			caller.Name, caller.Role, what)
	}
	return nil
}

// OperatorsPasswords describes CheckPasswordAccess in the documentation of a route.
const OperatorsPasswords = "Only the passwords of roles that the manifest declares, except postgres and standby, " +
	"need no admin."

// CheckPasswordAccess refuses a caller who may not read or rotate the password of a role of c.
func CheckPasswordAccess(r *http.Request, c *model.Cluster, role string) error {
	if slices.Contains(c.Spec.ApplicationRoles(), role) {
		return nil
	}
	return requireAdmin(r, "a secret other than the password of an application's role")
}

// requested returns the secret in the request's path, and notes it in the audit entry.
func requested(r *http.Request) (ref Ref, err error) {
	ref.Name = r.PathValue("name")
	ref.Owner, err = ownerOf(r, model.Owner(r.URL.Query().Get("team")))
	server.SetAuditDetail(r.Context(), ref)
	return ref, err
}

func (h handlers) list(w http.ResponseWriter, r *http.Request) error {
	owner, err := ownerOf(r, model.Owner(r.URL.Query().Get("team")))
	if err != nil {
		return err
	}
	view, err := server.ReadView(r, "")
	if err != nil {
		return err
	}

	users := h.checks.users(view.State, false)
	for _, names := range users {
		for i := range names {
			names[i] = strings.TrimPrefix(names[i], "cluster ")
		}
	}

	out := api.Secrets{Meta: view.Meta, Secrets: []api.SecretEntry{}}
	for s := range view.State.NamedSecrets() {
		if owner == model.NoTeam || s.Owner == owner {
			out.Secrets = append(out.Secrets, api.SecretEntry{
				Owner:    s.Owner,
				Name:     s.Name,
				Keys:     s.Keys,
				Updated:  s.Updated,
				UsedBy:   users[Ref{s.Owner, s.Name}],
				Revision: s.Revision,
			})
		}
	}
	for a := range accounts(view.State, owner) {
		out.Secrets = append(out.Secrets, api.SecretEntry{
			Owner:    a.ref.Owner,
			Name:     a.ref.Name,
			Keys:     []string{model.PasswordKey, model.UsernameKey},
			Updated:  a.current().Since,
			UsedBy:   []string{a.own.Cluster},
			Revision: a.current().Revision,
		})
	}

	slices.SortFunc(out.Secrets, func(a, b api.SecretEntry) int {
		return cmp.Or(strings.Compare(string(a.Owner), string(b.Owner)), strings.Compare(a.Name, b.Name))
	})
	return server.WriteJSON(w, view.Meta, out)
}

func (h handlers) get(w http.ResponseWriter, r *http.Request) error {
	ref, err := requested(r)
	if err != nil {
		return err
	}
	view, err := server.ReadView(r, "")
	if err != nil {
		return err
	}

	out := api.SecretDetail{Meta: view.Meta}
	var data Data
	a, isAccount := findAccount(view.State, ref)
	c, _ := view.State.Cluster(a.own.Cluster)
	if err := CheckPasswordAccess(r, &c, a.own.User); err != nil {
		return err
	}
	if isAccount {
		out.Unconfirmed = h.live.isUnconfirmed(view.State, a)
		server.SetAuditCluster(r.Context(), a.own.Cluster)
		ref = a.ref
		data, err = a.open(h.store)
	} else {
		data, err = Open(h.store, view.State, ref)
	}
	if err != nil {
		return err
	}

	w.Header().Set("Cache-Control", "no-store")
	out.Secret = api.Secret{Owner: ref.Owner, Name: ref.Name, Data: data}
	return server.WriteJSON(w, view.Meta, out)
}

func (h handlers) delete(w http.ResponseWriter, r *http.Request) error {
	ref, err := requested(r)
	if err != nil {
		return err
	}
	if ref.Owner == model.Installation {
		if err := requireAdmin(r, "deleting a secret of the installation"); err != nil {
			return err
		}
	}

	view, err := server.CurrentView(r.Context(), true)
	if err != nil {
		return err
	}
	state := view.State
	_, stored := state.NamedSecret(ref.Owner, ref.Name)
	if a, ok := findAccount(state, ref); ok && !stored {
		return model.Errorf(model.CodeRefused, "secret %s is the password of role %s in cluster %s",
			ref.Name, a.own.User, a.own.Cluster).WithHint("it is deleted when the cluster is purged")
	}
	if !stored {
		if err := checkNoNamesake(r, state, ref); err != nil {
			return err
		}

		var names []string
		for s := range state.NamedSecrets() {
			if s.Owner == ref.Owner {
				names = append(names, s.Name)
			}
		}
		return server.WriteUnchanged(w, r, view, server.Gone("secret", ref.Name, names))
	}
	if users := h.checks.users(state, true)[ref]; len(users) > 0 {
		return model.Errorf(model.CodeRefused, "secret %s is used by %s", ref, strings.Join(users, ", ")).
			WithHint("remove the reference first; a cluster uses its secrets until it is purged or their backups expire")
	}
	if err := h.checks.checkLoss(r.Context(), h.store, state, ref, nil); err != nil {
		return err
	}

	return server.CommitChange(w, r, h.store, "secret "+ref.String()+" is deleted",
		fsm.DeleteNamedSecret{Owner: ref.Owner, Name: ref.Name})
}

// checkNoNamesake fails if a secret without a team is missing, but the caller may just have forgotten to name that.
func checkNoNamesake(r *http.Request, state *fsm.State, missing Ref) error {
	if missing.Owner != model.NoTeam {
		return nil
	}
	for s := range state.NamedSecrets() {
		if s.Name == missing.Name && server.MayAccess(server.CallerFrom(r.Context()), string(s.Owner)) {
			return model.Errorf(model.CodeNotFound, "secret %s belongs to %s", s.Name, s.Owner.Describe()).
				WithHint("nothing was deleted; use --team or --installation")
		}
	}
	return nil
}

func (h handlers) put(w http.ResponseWriter, r *http.Request, request api.SecretsRequest) error {
	view, err := server.CurrentView(r.Context(), !request.DryRun)
	if err != nil {
		return err
	}

	audit := struct {
		DryRun  bool  `json:"dryRun,omitempty"`
		Secrets []Ref `json:"secrets"`
	}{DryRun: request.DryRun}
	for _, s := range request.Secrets {
		owner, _ := ownerOf(r, s.Owner) // add reports the error
		audit.Secrets = append(audit.Secrets, Ref{cmp.Or(s.Owner, owner), s.Name})
	}
	server.SetAuditDetail(r.Context(), audit)

	b := batch{store: h.store, state: view.State, changed: map[Ref]Data{}, plans: []api.SecretPlan{}}
	for _, s := range request.Secrets {
		if err := b.add(r, s); err != nil {
			return err
		}
	}
	if err := h.checks.checkChange(r.Context(), h.store, view.State, b.changed); err != nil {
		return err
	}

	out := api.SecretsResult{Meta: view.Meta, Secrets: b.plans}
	if len(b.commands) == 0 {
		server.SetUnchanged(r.Context())
	}
	if !request.DryRun && len(b.commands) > 0 {
		index, err := server.Commit(r.Context(), h.store, b.commands...)
		if err != nil {
			return err
		}
		out.Meta = api.Meta{Index: index}
		for _, row := range b.passwords {
			out.Operations = append(out.Operations, h.store.State().RotationOf(row.Cluster, row.User, index))
		}
	}
	return server.WriteJSON(w, out.Meta, out)
}

// batch collects the changes of one request.
type batch struct {
	store fsm.Store
	state *fsm.State

	plans    []api.SecretPlan
	commands []fsm.Command
	changed  map[Ref]Data // named secrets only

	passwords []model.Secret
}

func (b *batch) add(r *http.Request, s api.Secret) (err error) {
	ref := Ref{Name: s.Name}
	ref.Owner, err = ownerOf(r, s.Owner)
	if err != nil {
		return err
	}
	if err := fsm.CheckSecretName(ref.Owner, ref.Name); err != nil {
		return err
	}

	a, isAccount := findAccount(b.state, ref)
	if isAccount {
		ref = a.ref
	}
	if slices.ContainsFunc(b.plans, func(p api.SecretPlan) bool { return Ref{p.Owner, p.Name} == ref }) {
		return model.Invalid("name", "secret %s is defined twice", ref)
	}

	plan := api.SecretPlan{Owner: ref.Owner, Name: ref.Name, Action: api.ActionChange}
	if isAccount {
		err = b.setPassword(r, a, s.Data, &plan)
	} else {
		err = b.setNamed(r, ref, s.Data, &plan)
	}
	if len(plan.Keys) == 0 {
		plan.Action = api.ActionNone
	}
	b.plans = append(b.plans, plan)
	return err
}

func (b *batch) setNamed(r *http.Request, ref Ref, data Data, plan *api.SecretPlan) error {
	if ref.Owner == model.Installation {
		if err := requireAdmin(r, "storing a secret of the installation"); err != nil {
			return err
		}
	}
	put, err := Seal(b.store, ref, data)
	if err != nil {
		return model.InFile("secret "+ref.Name, err)
	}

	old, err := Open(b.store, b.state, ref)
	if model.CodeOf(err) == model.CodeNotFound {
		plan.Action = api.ActionCreate
	} else if err != nil {
		return err
	}

	keys := slices.Concat(old.Keys(), data.Keys())
	slices.Sort(keys)
	for _, key := range slices.Compact(keys) {
		before, had := old[key]
		if after, has := data[key]; had != has || !bytes.Equal(before, after) {
			plan.Keys = append(plan.Keys, key)
		}
	}

	if len(plan.Keys) > 0 {
		b.commands = append(b.commands, put)
		b.changed[ref] = data
	}
	return nil
}

func (b *batch) setPassword(r *http.Request, a account, data Data, plan *api.SecretPlan) error {
	row, err := a.seal(b.store, data)
	if err != nil {
		return err
	}

	if old, ok := b.state.Secret(row.Cluster, row.User); ok {
		password, err := b.store.Decrypt(old.Ciphertext)
		if err != nil {
			return err
		}
		if bytes.Equal(password, data[model.PasswordKey]) {
			return nil
		}
	}

	row.Since = time.Now().UTC()
	plan.Keys = []string{model.PasswordKey}
	b.passwords = append(b.passwords, row)
	b.commands = append(b.commands, fsm.PutSecrets{Secrets: []model.Secret{row}, Replace: true})
	return requireAdmin(r, "changing the password of a role")
}
