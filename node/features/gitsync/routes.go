package gitsync

import (
	"cmp"
	"context"
	"io/fs"
	"net/http"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/manifest"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/model/settings"
	"github.com/pgctl/pgctl/node/features/gitsync/fetch"
	"github.com/pgctl/pgctl/node/secrets"
	"github.com/pgctl/pgctl/node/server"
	"github.com/pgctl/pgctl/raftstore/fsm"
)

const (
	defaultInterval = "1m"
	minInterval     = 5 * time.Second
)

// routes returns the routes of /v1/git-sources. An operator manages the sources of teams. A source without a team
// needs an admin, and so does adding one with a local path.
func routes(store fsm.Store, syncer *Syncer) []server.Route {
	h := handlers{store: store, syncer: syncer, planning: make(chan struct{}, 1)}
	routes := []server.Route{
		{Method: "GET", Path: "/git-sources", Role: model.Viewer, Handler: server.WithView(h.list), Doc: server.Doc{
			ID: "listGitSources", Summary: "List git sources", Blocking: true, Response: api.GitSources{},
		}},
		{Method: "POST", Path: "/git-sources", Role: model.Operator, Handler: server.WithBody(h.add), Doc: server.Doc{
			ID: "addGitSource", Summary: "Add or replace a git source and request a run, or plan that",
			Request: api.GitSourceRequest{}, Response: api.GitSource{},
		}},
		{Method: "GET", Path: "/git-sources/{name}", Role: model.Viewer, Handler: h.get, Doc: server.Doc{
			ID: "getGitSource", Summary: "Get a git source with each file's result", Blocking: true, Response: api.GitSource{},
		}},
		{Method: "DELETE", Path: "/git-sources/{name}", Role: model.Operator, Handler: h.remove, Doc: server.Doc{
			ID: "removeGitSource", Summary: "Remove a git source; its clusters become manual", Response: api.ChangeResult{},
			Params: []string{server.DryRunDoc},
		}},
		{
			Method: "POST", Path: "/git-sources/{name}/run", Role: model.Operator, Handler: server.WithBody(h.run),
			Doc: server.Doc{
				ID: "runGitSource", Summary: "Request or plan a run", Request: api.GitRunRequest{}, Response: api.GitSource{},
			},
		},
		{
			Method: "POST", Path: "/git-sources/{name}/preview", Role: model.Viewer, Handler: server.WithBody(h.preview),
			ReadOnly: true, MaxBody: maxPreviewBody,
			Doc: server.Doc{
				ID: "previewGitSource", Summary: "Plan the run that would follow if some files were committed",
				Request: api.GitPreviewRequest{}, Response: api.GitSource{},
			},
		},
	}

	for i := range routes {
		routes[i].Scope = server.ScopeHandler
		routes[i].OnServer = true
	}
	return routes
}

type handlers struct {
	store    fsm.Store
	syncer   *Syncer
	planning chan struct{} // admits one dry run at a time
}

func (h handlers) list(w http.ResponseWriter, r *http.Request, view server.View) error {
	out := api.GitSources{Meta: view.Meta, Sources: []model.GitSync{}}
	for sync := range view.State.GitSyncs() {
		if server.MayAccess(server.CallerFrom(r.Context()), sync.Config.Team) {
			out.Sources = append(out.Sources, sync)
		}
	}
	return server.WriteJSON(w, view.Meta, out)
}

// requested returns the source in the request's path. Another team's is not found.
func (h handlers) requested(r *http.Request) (api.GitSource, error) {
	view, err := server.ReadView(r, "")
	if err != nil {
		return api.GitSource{}, err
	}
	sync, ok := view.State.GitSync(r.PathValue("name"))
	if !ok || !server.MayAccess(server.CallerFrom(r.Context()), sync.Config.Team) {
		return api.GitSource{}, model.Errorf(model.CodeNotFound, "there is no git source %.80q", r.PathValue("name")).
			WithHint("pgctl manifest git list shows all sources")
	}
	return api.GitSource{Meta: view.Meta, GitSync: sync}, nil
}

func (h handlers) get(w http.ResponseWriter, r *http.Request) error {
	out, err := h.requested(r)
	if err != nil {
		return err
	}
	return server.WriteJSON(w, out.Meta, out)
}

func (h handlers) add(w http.ResponseWriter, r *http.Request, request api.GitSourceRequest) error {
	view, err := server.CurrentView(r.Context(), !request.DryRun)
	if err != nil {
		return err
	}
	caller := server.CallerFrom(r.Context())
	keys, err := normalize(&request.Config, caller)
	if err != nil {
		return err
	}

	c := request.Config
	server.SetAuditDetail(r.Context(), request) // the URL is now known to hold no password
	if err := authorize(caller, c); err != nil {
		return err
	}
	if fetch.IsLocal(c.URL) && !caller.IsAdmin() {
		return server.Forbidden("permission denied: only an admin of all teams may name a local path")
	}
	if err := checkSecret(view.State, c, keys); err != nil {
		return err
	}

	sync, exists := view.State.GitSync(c.Name)
	if sync.Config.URL != c.URL || sync.Config.Team != c.Team {
		if err := view.State.CheckAllowed(caller, c.Team, []model.Reference{fetch.Server(c.URL)}); err != nil {
			return err
		}
	}
	if exists && sync.Config != c {
		if !request.Replace || authorize(caller, sync.Config) != nil {
			return model.Errorf(model.CodeConflict, "git source %s already exists", c.Name).
				WithHint("choose another name or, if it is yours, use --replace to change it")
		}
	}

	changed := sync.Config != c
	sync.Config = c
	return h.start(w, r, api.GitSource{Meta: view.Meta, GitSync: sync, Changed: changed}, request.GitRunRequest)
}

func (h handlers) run(w http.ResponseWriter, r *http.Request, request api.GitRunRequest) error {
	server.SetAuditDetail(r.Context(), request)
	source, err := h.requested(r)
	if err != nil {
		return err
	}
	if err := authorize(server.CallerFrom(r.Context()), source.Config); err != nil {
		return err
	}
	return h.start(w, r, source, request)
}

// start stores source with a requested run, or plans that run.
func (h handlers) start(w http.ResponseWriter, r *http.Request, source api.GitSource, request api.GitRunRequest) error {
	var err error
	source.Run = &request.GitRun
	if request.DryRun {
		source.Status, err = h.planInTurn(r.Context(), func() (model.GitStatus, error) {
			return h.syncer.Plan(r.Context(), source.GitSync)
		})
	} else {
		put := fsm.PutGitSync{Config: source.Config, Run: request.GitRun, Expect: source.Revision}
		source.Revision, err = server.Commit(r.Context(), h.store, put)
		source.Meta = api.Meta{Index: source.Revision}
	}
	if err != nil {
		return err
	}
	return server.WriteJSON(w, source.Meta, source)
}

// planInTurn calls plan once no other dry run is in progress.
func (h handlers) planInTurn(ctx context.Context, plan func() (model.GitStatus, error)) (model.GitStatus, error) {
	select {
	case h.planning <- struct{}{}:
		defer func() { <-h.planning }()
		return plan()
	case <-ctx.Done():
		return model.GitStatus{}, ctx.Err()
	}
}

func (h handlers) remove(w http.ResponseWriter, r *http.Request) error {
	view, err := server.CurrentView(r.Context(), true)
	if err != nil {
		return err
	}

	var names []string
	for sync := range view.State.GitSyncs() {
		if server.MayAccess(server.CallerFrom(r.Context()), sync.Config.Team) {
			names = append(names, sync.Config.Name)
		}
	}
	name := r.PathValue("name")
	if !slices.Contains(names, name) {
		return server.WriteUnchanged(w, r, view, server.Gone("git source", name, names))
	}

	source, _ := view.State.GitSync(name)
	if err := authorize(server.CallerFrom(r.Context()), source.Config); err != nil {
		return err
	}
	return server.CommitChange(w, r, h.store, "git source "+name+" is removed; its clusters are now managed manually",
		fsm.DeleteGitSync{Name: name, Expect: source.Revision})
}

// authorize returns an error unless caller may manage a source, which must not have more rights than the caller.
func authorize(caller model.Caller, c model.GitConfig) error {
	switch {
	case c.Team == "" && !caller.IsAdmin():
		return server.Forbidden("permission denied: a git source without a team needs an admin of all teams")
	case !server.MayAccess(caller, c.Team):
		return server.Forbidden("permission denied: %s is restricted to team %s", caller.Name, caller.Team)
	}
	return nil
}

// normalize validates c and fills in its defaults. It returns the keys that its secret must have.
func normalize(c *model.GitConfig, caller model.Caller) (keys []string, err error) {
	if !strings.Contains(caller.Team, ",") {
		c.Team = cmp.Or(c.Team, caller.Team)
	}
	c.Role = cmp.Or(c.Role, model.Operator)
	c.Interval = cmp.Or(c.Interval, defaultInterval)
	c.Path = path.Clean(strings.TrimPrefix(c.Path, "/"))
	if c.Path == "." {
		c.Path = ""
	}

	interval, err := model.ParseDuration(c.Interval, "interval")
	switch {
	case err != nil:
		return nil, err
	case interval < minInterval:
		return nil, model.Invalid("interval", "must be at least %v", minInterval)
	case c.Name == "" || model.GitSource(c.Name).Check() != nil:
		return nil, model.Invalid("name", "%.80q is not a name of letters, digits, '-', '_' and '.'", c.Name)
	case c.Path != "" && (!fs.ValidPath(c.Path) || printable(c.Path) != c.Path):
		return nil, model.Invalid("path", "%.80q is not a directory inside the repository", c.Path)
	case c.Role != model.Operator && c.Role != model.Admin:
		return nil, model.Invalid("role", "must be operator or admin, not %.40q", c.Role)
	case c.Role == model.Admin && c.Team != "":
		return nil, model.Invalid("role", "a source of a team cannot have role admin")
	case c.Team != "" && manifest.CheckTeamID(c.Team) != nil:
		return nil, model.Invalid("team", "%w", manifest.CheckTeamID(c.Team))
	}

	c.Interval = model.FormatDuration(interval)
	return fetch.Check(c.URL, c.Branch)
}

// SecretUses returns the secrets of all git sources.
func SecretUses(state *fsm.State, _ settings.Lookup) (uses []secrets.Use) {
	for s := range state.GitSyncs() {
		c := s.Config
		if c.Secret == "" {
			continue
		}

		ref := secrets.Ref{Owner: c.Owner(), Name: c.Secret}
		keys, _ := fetch.Check(c.URL, c.Branch) // it passed when the source was added
		check := func(read secrets.ReadFunc) error {
			data, err := read(ref)
			if err != nil {
				return err
			}
			return fetch.CheckCredentials(c.URL, data)
		}
		uses = append(uses, secrets.Use{Ref: ref, User: "git source " + c.Name, Keys: keys, Check: check})
	}
	return uses
}

// checkSecret returns an error unless the secret of c exists and has keys.
func checkSecret(state *fsm.State, c model.GitConfig, keys []string) error {
	secret, exists := state.NamedSecret(c.Owner(), c.Secret)
	if c.Secret != "" && !exists {
		return model.Invalid("secret", "secret %.300s does not exist", secrets.Ref{Owner: c.Owner(), Name: c.Secret}).
			WithHint("create it with pgctl secret set %.300s%s", c.Secret, c.Owner().Flag())
	}
	if slices.ContainsFunc(keys, func(key string) bool { return !slices.Contains(secret.Keys, key) }) {
		return model.Invalid("secret", "SSH needs a secret with the keys %s", strings.Join(keys, " and "))
	}
	return nil
}
