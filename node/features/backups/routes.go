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
	routes := []server.Route{
		{Method: "GET", Path: "", Role: model.Viewer, Handler: h.list},
		{Method: "POST", Path: "", Role: model.Operator, Handler: h.submit(model.BackupCreate)},
		{Method: "POST", Path: "/{id}/verify", Role: model.Operator, Handler: h.submit(model.BackupVerify)},
		{Method: "DELETE", Path: "/{id}", Role: model.Operator, Handler: h.submit(model.BackupDelete)},
	}
	for i := range routes {
		routes[i].Path, routes[i].Scope = "/clusters/{name}/backups"+routes[i].Path, server.ScopeCluster
	}
	return append(routes, server.Route{
		Method: "POST", Path: "/clusters/{name}/dumps", Role: model.Operator, Scope: server.ScopeCluster,
		Handler: h.submit(model.BackupDump),
	}, server.Route{
		Method: "POST", Path: "/clusters/{name}/restore", Role: model.Operator, Scope: server.ScopeCluster,
		Handler: h.restore,
	})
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
