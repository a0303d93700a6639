package backend

import (
	"sync"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/server"
)

// Routes returns the routes of clusters, hosts, settings and the Raft group. None of d is used until a request is
// served.
func Routes(d Deps) []server.Route {
	h := &handlers{Deps: d}
	return append(h.clusterRoutes(), h.installationRoutes()...)
}

type handlers struct {
	Deps
	endpointCache sync.Map // cluster name → *cachedEndpoints
}

func (h *handlers) clusterRoutes() []server.Route {
	routes := []server.Route{
		{Method: "GET", Path: "", Role: model.Viewer, Handler: h.getCluster},
		{Method: "DELETE", Path: "", Role: model.Operator, Handler: h.deleteCluster},
		{Method: "POST", Path: "/undelete", Role: model.Operator, Handler: h.undelete},
		{Method: "GET", Path: "/endpoints", Role: server.Anonymous, Handler: h.endpoints},
		{Method: "GET", Path: "/dsn", Role: model.Viewer, Handler: h.getDSN},
		{Method: "GET", Path: "/status", Role: model.Viewer, Handler: h.getStatus},
		{Method: "POST", Path: "/switchover", Role: model.Operator, Handler: h.switchover},
		{Method: "POST", Path: "/failover", Role: model.Operator, Handler: h.failover},
		{Method: "POST", Path: "/maintenance", Role: model.Operator, Handler: h.requestMaintenance},
		{Method: "GET", Path: "/users/{user}/password", Role: model.Admin, Handler: h.password, AuditReads: true},
		{Method: "POST", Path: "/users/{user}/password", Role: model.Admin, Handler: h.rotatePassword},
		{Method: "GET", Path: "/view", Role: model.Viewer, Handler: h.view},
	}
	for i := range routes {
		routes[i].Path, routes[i].Scope = "/clusters/{name}"+routes[i].Path, server.ScopeCluster
	}
	return routes
}

func (h *handlers) installationRoutes() []server.Route {
	return []server.Route{
		{Method: "GET", Path: "/clusters", Role: model.Viewer, Handler: h.listClusters},
		{Method: "GET", Path: "/status", Role: model.Viewer, Handler: h.listStatuses},
		{Method: "GET", Path: "/rebalance", Role: model.Viewer, Handler: h.planRebalance},
		// Viewers may only do a dry run; the handler checks that.
		{Method: "POST", Path: "/apply", Role: model.Viewer, Handler: h.apply, Scope: server.ScopeHandler},
		// The cluster need not exist yet.
		{Method: "PUT", Path: "/clusters/{name}", Role: model.Operator, Handler: h.putCluster, Scope: server.ScopeHandler},
		{Method: "GET", Path: "/hosts", Role: model.Viewer, Handler: h.listHosts},
		{Method: "POST", Path: "/hosts", Role: model.Admin, Handler: h.admitHost},
		{Method: "POST", Path: "/hosts/{name}/drain", Role: model.Admin, Handler: h.drain},
		{Method: "POST", Path: "/hosts/{name}/undrain", Role: model.Admin, Handler: h.undrain},
		{Method: "DELETE", Path: "/hosts/{name}", Role: model.Admin, Handler: h.removeHost},
		{Method: "POST", Path: "/hosts/{name}/replaced", Role: model.Admin, Handler: h.replaceHost},
		{Method: "GET", Path: "/servers", Role: model.Viewer, Handler: h.listServers},
		{
			Method: "POST", Path: "/servers/{name}/recover", Role: model.Admin, Handler: h.recoverGroup,
			WithoutQuorum: true, Local: true,
		},
		{Method: "GET", Path: "/events", Role: model.Viewer, Handler: h.listEvents, Timeout: server.NoTimeout},
		{Method: "GET", Path: "/settings", Role: model.Viewer, Handler: h.listSettings},
		{Method: "GET", Path: "/settings/{key}", Role: model.Viewer, Handler: h.getSetting},
		{Method: "PUT", Path: "/settings/{key}", Role: model.Admin, Handler: h.putSetting},
		{Method: "GET", Path: "/audit", Role: model.Admin, Handler: h.listAuditEntries},
		{Method: "GET", Path: "/ca", Role: model.Viewer, Handler: h.getCA, OnServer: true},
		{Method: "PUT", Path: "/ca", Role: model.Admin, Handler: h.setCA},
		{Method: "DELETE", Path: "/certificates/{fingerprint}", Role: model.Admin, Handler: h.revokeCertificate},
		{
			Method: "GET", Path: "/snapshot", Role: model.Admin, Handler: h.saveSnapshot,
			Timeout: server.NoTimeout, AuditReads: true,
		},
		{
			Method: "PUT", Path: "/snapshot", Role: model.Admin, Handler: h.restoreSnapshot,
			Timeout: server.NoTimeout, MaxBody: maxSnapshotBody,
		},
		{Method: "GET", Path: "/version", Role: server.Anonymous, Handler: h.version},
		{Method: "GET", Path: "/health", Role: server.Anonymous, Handler: h.health},
	}
}
