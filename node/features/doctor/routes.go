// Package doctor lists what an installation lacks for production, each with its fix. A check passes only on evidence:
// backups count once one can be restored, and drills once one has passed.
package doctor

import (
	"context"
	"net/http"
	"slices"
	"time"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/model/names"
	"github.com/pgctl/pgctl/model/placement"
	"github.com/pgctl/pgctl/model/voters"
	"github.com/pgctl/pgctl/node/backend"
	"github.com/pgctl/pgctl/node/features/backups"
	"github.com/pgctl/pgctl/node/features/defaults"
	"github.com/pgctl/pgctl/node/features/kits"
	"github.com/pgctl/pgctl/node/features/webhooks"
	"github.com/pgctl/pgctl/node/secrets"
	"github.com/pgctl/pgctl/node/server"
	"github.com/pgctl/pgctl/raftstore"
)

// Deps holds what the route needs. All fields are required.
type Deps struct {
	Host     string // of this daemon
	Cipher   secrets.Cipher
	Scrapers func() []model.Caller                             // see metrics.Scrapes
	Report   func(context.Context, server.View) backend.Report // see backend.Reporter.ReportOn
	Servers  func() ([]raftstore.ServerInfo, error)
	Try      func(context.Context, []model.Host) (failed []api.Check)
}

// routes returns GET /v1/doctor.
func routes(d Deps) []server.Route {
	return []server.Route{{
		Method: "GET", Path: "/doctor", Role: model.Operator, OnServer: true, Handler: server.WithView(d.serve),
		Doc: server.Doc{
			ID: "getCheckup", Summary: "List what the installation lacks for production", Response: api.Checkup{},
			Blocking: true,
		},
	}}
}

func (d Deps) serve(w http.ResponseWriter, r *http.Request, from server.View) error {
	members, err := d.Servers()
	if err != nil {
		return err
	}

	state := from.State
	report := d.Report(r.Context(), from)
	v := view{
		now:           time.Now(),
		hosts:         slices.Collect(state.Hosts()),
		evacuated:     placement.EvacuatedDataCenter.Get(state.SettingValue),
		repository:    backups.DefaultRepository(state),
		defaults:      defaults.Offered(state.SettingValue),
		freeAddresses: defaults.FreeAddresses(state),
		hasZone:       state.SettingValue(names.SettingZone) != "",
		installation:  report.Installation,
		snapshots:     kits.SnapshotRepository(state),
		kit:           state.Kit(),
		alerting: alerting{
			webhooks:        webhooks.Obstacles(d.Cipher, state),
			prometheusTeams: prometheusTeams.Get(state.SettingValue),
			scrapers:        d.Scrapers(),
			host:            d.Host,
		},
	}

	v.failedTrials = d.Try(r.Context(), v.hosts)
	for _, m := range members {
		if host, known := state.Host(m.Name); known && m.Voter {
			v.servers = append(v.servers, voters.Host{Name: m.Name, DataCenter: host.DataCenter})
		}
	}
	for _, status := range report.Clusters {
		c, _ := state.Cluster(status.Name)
		v.clusters = append(v.clusters, cluster{&c, status, slices.Collect(state.Instances(c.Name))})
	}

	out := v.review()
	out.Meta = from.Meta
	return server.WriteJSON(w, out.Meta, out)
}
