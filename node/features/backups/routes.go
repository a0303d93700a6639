package backups

import (
	"net/http"
	"slices"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/server"
	"github.com/pgctl/pgctl/raftstore"
)

// Routes returns the routes that list backups, submit tasks and restore in place.
func Routes(store server.Store) []server.Route {
	h := handlers{store}
	verify, remove := h.submit(model.BackupVerify), h.submit(model.BackupDelete)
	routes := []server.Route{
		{Method: "GET", Path: "/backups", Role: model.Viewer, Handler: h.list, Doc: server.Doc{
			ID: "listBackups", Summary: "List the backups of a cluster", Blocking: true, Response: api.Backups{},
		}},
		{Method: "POST", Path: "/backups", Role: model.Operator, Handler: h.submit(model.BackupCreate), Doc: server.Doc{
			ID: "createBackup", Summary: "Start a base backup", Response: api.Backups{},
		}},
		{Method: "POST", Path: "/backups/{id}/verify", Role: model.Operator, Handler: verify, Doc: server.Doc{
			ID: "verifyBackup", Summary: "Start a restore drill", Response: api.Backups{},
		}},
		{Method: "DELETE", Path: "/backups/{id}", Role: model.Operator, Handler: remove, Doc: server.Doc{
			ID: "deleteBackup", Summary: "Start deleting a backup", Response: api.Backups{},
		}},
		{Method: "POST", Path: "/dumps", Role: model.Operator, Handler: h.submit(model.BackupDump), Doc: server.Doc{
			ID: "createLogicalBackup", Summary: "Start a logical backup", Response: api.Backups{},
		}},
		{Method: "POST", Path: "/restore", Role: model.Operator, Handler: h.restore, Doc: server.Doc{
			ID: "restoreCluster", Summary: "Plan, start, cancel or undo a restore in place", Request: api.RestoreRequest{},
			Response: api.RestorePlan{},
		}},
	}
	for i := range routes {
		routes[i].Path, routes[i].Scope = "/clusters/{name}"+routes[i].Path, server.ScopeCluster
	}
	return routes
}

type handlers struct {
	store server.Store
}

func (h handlers) list(w http.ResponseWriter, r *http.Request) error {
	state, meta, err := server.ReadState(r, h.store)
	if err != nil {
		return err
	}
	c, err := findCluster(state, r.PathValue("name"))
	if err != nil {
		return err
	}
	return server.WriteJSON(w, meta, api.Backups{Meta: meta, BackupState: c.BackupState()})
}

func findCluster(state *raftstore.State, name string) (model.Cluster, error) {
	c, ok := state.Cluster(name)
	switch {
	case !ok:
		return c, model.Errorf(model.CodeNotFound, "cluster %.80s does not exist", name)
	case !c.Spec.Backup.Enabled():
		return c, noRepositoryError(name)
	}
	return c, nil
}

func (h handlers) submit(action model.BackupAction) server.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) error {
		state := h.store.State()
		c, err := findCluster(state, r.PathValue("name"))
		if err != nil {
			return err
		}
		next := c.BackupState()
		// A repeated request joins the task that it has started.
		if t := next.Task; t != nil && t.Action == action && t.Backup == r.PathValue("id") {
			meta := api.Meta{Index: state.Index()}
			return server.WriteJSON(w, meta, api.Backups{Meta: meta, BackupState: next})
		}
		task := newTask(next, action, r.PathValue("id"))
		if err := checkTask(state, &c, task); err != nil {
			return err
		}
		next.Task = task
		if next.Revision, err = server.Commit(r.Context(), h.store,
			raftstore.SetBackups{Cluster: c.Name, State: next}); err != nil {
			return err
		}
		meta := api.Meta{Index: next.Revision}
		return server.WriteJSON(w, meta, api.Backups{Meta: meta, BackupState: next})
	}
}

func checkTask(state *raftstore.State, c *model.Cluster, task *model.BackupTask) error {
	current := c.BackupState()
	listed := slices.ContainsFunc(current.Backups, func(b model.BaseBackup) bool { return b.ID == task.Backup })
	isDump := slices.ContainsFunc(current.Dumps, func(d model.Dump) bool { return d.ID == task.Backup })
	switch {
	case !isRunning(c):
		return model.Errorf(model.CodeRefused, "cluster %s is stopped", c.Name)
	case c.Spec.Standby.Enabled():
		return model.Errorf(model.CodeRefused, "%s is a standby cluster; its backups begin once it is promoted", c.Name)
	case current.Task != nil:
		return model.Errorf(model.CodeConflict, "a backup task of %s is in progress: %s", c.Name, current.Task.Action).
			WithHint("wait until pgctl backup list %s shows that it has ended", c.Name)
	case task.Action == model.BackupDump, task.Action == model.BackupDelete && isDump:
		return nil
	case isDump:
		return model.Errorf(model.CodeRefused, "%s is a logical backup; a drill needs a base backup", task.Backup)
	case task.Action != model.BackupCreate && !listed:
		return model.Errorf(model.CodeNotFound, "cluster %s has no backup %.40s", c.Name, task.Backup).
			WithHint("see pgctl backup list %s", c.Name)
	case task.Action != model.BackupDelete:
		return nil
	case len(current.Backups) == 1:
		return model.Errorf(model.CodeRefused, "%s is the only backup of %s", task.Backup, c.Name).
			WithHint("create another one first")
	}
	return checkNoRestore(state, c.Name)
}

// checkNoRestore returns an error if a restore may need any of a cluster's backups.
func checkNoRestore(state *raftstore.State, cluster string) error {
	if clones := restoringFrom(state, cluster); len(clones) > 0 {
		return model.Errorf(model.CodeRefused, "%s is being restored from the backups of %s", clones[0].Name, cluster).
			WithHint("wait for it, or delete it")
	}
	return nil
}
