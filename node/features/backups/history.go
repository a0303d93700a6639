package backups

import (
	"net/http"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/server"
	"github.com/pgctl/pgctl/provision/manifest"
	"github.com/pgctl/pgctl/raftstore"
)

// historyRoutes returns the routes for the earlier series of clusters.
func (h handlers) historyRoutes() []server.Route {
	return []server.Route{
		{Method: "POST", Path: "/backup-series", Role: model.Admin, Handler: server.WithBody(h.addSeries), Doc: server.Doc{
			ID: "addBackupSeries", Summary: "Add backups of a lost installation to the history of a cluster",
			Request: model.SeriesEntry{}, Response: api.ChangeResult{},
		}},
	}
}

// addSeries is for admins only, because the history decides which files a team may restore and delete.
func (h handlers) addSeries(w http.ResponseWriter, r *http.Request, e model.SeriesEntry) error {
	server.SetAuditCluster(r.Context(), e.Cluster)
	server.SetAuditDetail(r.Context(), map[string]string{"team": e.Team, "repository": e.Repository.URL, "uid": e.UID})
	if err := manifest.CheckRepository(e.Repository); err != nil {
		return model.Invalid("repository", "%s", model.Message(err))
	}
	return server.CommitChange(w, r, h.store, "the history of "+e.Cluster+" includes "+e.Path(),
		raftstore.AddSeries{Entry: e})
}
