// Package applications shows the databases and roles that a cluster has, and tells a plan what it would do to them.
// Both ask the primary on request. It also reports the declared databases, schemas and physical slots that are lost.
// It creates those and lost publications again for a person's apply.
package applications

import (
	"context"
	"net/http"
	"net/url"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/jackc/pgx/v5"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/internal/share"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/feature"
	"github.com/pgctl/pgctl/node/features/clients"
	"github.com/pgctl/pgctl/node/features/teams"
	"github.com/pgctl/pgctl/node/health"
	"github.com/pgctl/pgctl/node/peer"
	"github.com/pgctl/pgctl/node/server"
	"github.com/pgctl/pgctl/postgres/control"
	"github.com/pgctl/pgctl/raftstore/fsm"
)

const (
	methodInventory = "applications.inventory-page"
	methodPreview   = "applications.preview"
	methodFacts     = "applications.facts"
	methodQuery     = "applications.query"
	methodLost      = "applications.lost"
	methodRecreate  = "applications.recreate"

	inventoryTimeout = baseTime + maxDatabases*timePerDatabase + time.Second
	previewTimeout   = 5 * time.Second
	maxRequests      = 4 // at once on a host, of lists, plans and queries; each cluster has one of each at a time
)

type service struct {
	feature.Env
	clients *clients.Registry

	lists, plans, queries *share.Slots // apart, since a list or a query can take longer than a plan waits
}

// New returns the feature.
func New(env feature.Env, recent *clients.Registry) feature.Feature {
	s := service{
		Env: env, clients: recent,
		lists: share.New(maxRequests, 1), plans: share.New(maxRequests, 1), queries: share.New(maxRequests, 1),
	}
	lost := &losses{}
	return feature.Feature{
		Routes: []server.Route{
			s.route("databases", "getDatabases", api.Databases{}, func(i inventory) any { return i.Databases }),
			s.route("roles", "getRoles", api.Roles{}, func(i inventory) any { return i.Roles }),
			s.deviationsRoute(),
			s.queryRoute(),
		},
		Methods: map[string]peer.Method{
			methodInventory: peer.Handle(peer.ServersOnly, s.serveInventory),
			methodPreview:   peer.Handle(peer.ServersOnly, s.servePreview),
			methodFacts:     peer.Handle(peer.ServersOnly, s.serveFacts),
			methodQuery:     peer.Handle(peer.ServersOnly, s.serveQuery),
			methodLost:      peer.Handle(peer.ServersOnly, s.serveLost),
			methodRecreate:  peer.Handle(peer.ServersOnly, s.serveRecreate),
		},
		Reconcilers: lost.reconcilers(),
		Details:     []feature.DetailsFunc{lost.addDetails},
		Health:      []health.Rules{healthRules()},
		Planner: feature.Planner{
			Prepare:    []feature.Step{noteRemovedRoles},
			Verify:     []feature.Step{s.tellEffect, s.planRecreation},
			AfterStore: []feature.FollowUpFunc{s.recreate},
		},
	}
}

func (s service) route(what, id string, response any, part func(inventory) any) server.Route {
	return server.Route{
		Method: "GET", Path: "/clusters/{name}/" + what, Role: model.Viewer, Scope: server.ScopeCluster, OnServer: true,
		Doc: server.Doc{
			ID: id, Summary: "List the " + what + " of a cluster, with their access and their last clients",
			Description: "Reads the catalog of each database on the primary, which can take 10 seconds, and 50 " +
				"with 200 databases. The response names those that could not be read.",
			Response: response,
			Params: []string{
				"afterDatabase: from next of the previous page; a page has up to 200 databases",
				"afterRole: from next of the previous page; a page has up to 1,000 roles",
			},
		},
		Handler: func(w http.ResponseWriter, r *http.Request) error {
			view, c, err := server.ReadCluster(r)
			if err != nil {
				return err
			}

			page, err := readPage(r.URL.Query())
			if err != nil {
				return err
			}

			ctx, cancel := context.WithTimeout(r.Context(), inventoryTimeout+time.Second)
			defer cancel()
			var found inventory
			if err := s.askPrimary(ctx, view.State, c, methodInventory, inventoryRequest{c.Name, page}, &found); err != nil {
				return err
			}

			recent, clientsErr := s.clients.Recent(r.Context(), view.State, c)
			found.complete(c, teams.NewDeps(s.Env).Sources(r.Context(), c), recent, clientsErr)
			found.addPasswordAges(view.State.Secrets(c.Name))
			w.Header().Set("Cache-Control", "no-store")
			return server.WriteJSON(w, view.Meta, part(found))
		},
	}
}

func readPage(query url.Values) (api.InventoryPage, error) {
	page := api.InventoryPage{AfterDatabase: query.Get("afterDatabase"), AfterRole: query.Get("afterRole")}
	for param, values := range page.Query() {
		if name := values[0]; !utf8.ValidString(name) || strings.ContainsRune(name, 0) {
			return page, model.Invalid(param, "%.80q is not a name", name)
		}
	}
	return page, nil
}

func (s service) askPrimary(
	ctx context.Context, state *fsm.State, c *model.Cluster, method string, request, response any,
) error {
	primary, _ := state.Primary(c.Name)
	host, isPlaced := state.Host(primary.Host)
	if !isPlaced || primary.Desired != model.DesiredRunning {
		return model.Errorf(model.CodeUnavailable, "cluster %s has no running primary", c.Name).
			WithHint("see pgctl status %s", c.Name)
	}
	return s.Peers.CallIdempotent(ctx, host.API, method, request, response)
}

// withPrimary calls read with the local primary of a cluster and a session in its database postgres, once it
// has one of slots.
func (s service) withPrimary(
	ctx context.Context, slots *share.Slots, cluster string, read func(*control.Handle, *pgx.Conn) error,
) error {
	primary, _ := s.Store.State().Primary(cluster)
	if primary.Host != s.Config.Name {
		return model.Errorf(model.CodeUnavailable, "the primary of %s is not on %s", cluster, s.Config.Name)
	}

	release, err := slots.Acquire(ctx, cluster)
	if err != nil {
		return model.Errorf(model.CodeUnavailable, "host %s is busy with other such requests", s.Config.Name)
	}
	defer release()

	pg, err := s.Handle(primary)
	if err == nil {
		err = withSession(ctx, pg, "postgres", func(conn *pgx.Conn) error { return read(pg, conn) })
	}
	if err != nil {
		return model.Errorf(model.CodeUnavailable, "failed to read the catalogs of %s: %.200s", primary.Name, err)
	}
	return nil
}

func withSession(ctx context.Context, pg *control.Handle, database string, read func(*pgx.Conn) error) error {
	conn, err := pg.Open(ctx, "pgctl-agent", database, nil)
	if err != nil {
		return err
	}
	defer conn.Close(ctx)
	return read(conn)
}
