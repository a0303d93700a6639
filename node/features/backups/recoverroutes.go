package backups

import (
	"fmt"
	"net/http"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/server"
	"github.com/pgctl/pgctl/provision/manifest"
	"github.com/pgctl/pgctl/raftstore"
)

// RecoveryRoutes returns the route through which [Recover] stores what a manifest cannot express.
func RecoveryRoutes(store server.Store) []server.Route {
	return []server.Route{{
		Method: "POST", Path: "/recovery", Role: model.Admin, Handler: server.WithBody(handlers{store: store}.prepareRecovery),
		Doc: server.Doc{
			ID: "prepareRecovery", Summary: "Reserve the addresses and list the backups of a lost installation's clusters",
			Request: api.RecoveryRequest{}, Response: api.ChangeResult{},
		},
	}}
}

func (h handlers) prepareRecovery(w http.ResponseWriter, r *http.Request, request api.RecoveryRequest) error {
	var commands []raftstore.Command
	var paths []string
	for _, reservation := range request.Reservations {
		commands = append(commands, raftstore.ReserveAddresses{Reservation: reservation})
	}
	for _, e := range request.Series {
		if err := manifest.CheckRepository(e.Repository); err != nil {
			return model.Invalid("series", "%s", model.Message(err))
		}
		commands, paths = append(commands, raftstore.AddSeries{Entry: e}), append(paths, e.Path())
	}
	if len(commands) == 0 {
		return model.Invalid("reservations", "or series are required")
	}
	server.SetAuditDetail(r.Context(), map[string]any{"reservations": len(request.Reservations), "series": paths})
	message := fmt.Sprintf("stored %d reservations and %d series of backups", len(request.Reservations), len(paths))
	return server.CommitChange(w, r, h.store, message, commands...)
}
