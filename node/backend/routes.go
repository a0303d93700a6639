package backend

import (
	"cmp"
	"slices"
	"sync"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/api/rebalance"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/model/settings"
	"github.com/pgctl/pgctl/node/secrets"
	"github.com/pgctl/pgctl/node/server"
)

// coreRoutes returns the routes of clusters, hosts, settings and the Raft group. None of d is used until a request is
// served.
func coreRoutes(d Deps) []server.Route {
	h := &handlers{
		Deps:     d,
		settings: settings.NewRegistry(d.Features.Settings...),
	}
	return slices.Concat(h.clusterRoutes(), h.crossClusterRoutes(), h.hostRoutes(), h.installationRoutes())
}

type handlers struct {
	Deps
	settings settings.Registry

	endpointCache sync.Map // cluster name → *cachedEndpoints
}

func (h *handlers) clusterRoutes() []server.Route {
	routes := []server.Route{
		{Method: "GET", Path: "", Role: model.Viewer, ForHosts: true, Handler: h.getCluster, Doc: server.Doc{
			ID: "getCluster", Summary: "Get a cluster's spec, leadership and instances", Blocking: true,
			Response: api.ClusterDetail{},
		}},
		{
			Method: "DELETE", Path: "", Role: model.Operator, Scope: server.ScopeHandler, Handler: h.deleteCluster,
			Doc: server.Doc{
				ID: "deleteCluster", Summary: "Stop a cluster and retain its data for a limited time",
				Response: api.ChangeResult{},
				Params: withClaim(server.DryRunDoc, "keep=7d: data retention; default 7d",
					"discardWAL=true: remove the data after that time even if some of its WAL cannot be archived"),
			},
		},
		{Method: "POST", Path: "/undelete", Role: model.Operator, Handler: h.undelete, Doc: server.Doc{
			ID: "undeleteCluster", Summary: "Restore a deleted cluster", Response: api.ChangeResult{},
			Params: withClaim(server.DryRunDoc),
		}},
		{Method: "GET", Path: "/endpoints", Role: server.Anonymous, Handler: h.endpoints, Doc: server.Doc{
			ID: "getEndpoints", Summary: "Get the primary, standbys and connection strings", Blocking: true,
			Response: server.Media{
				"application/json":  api.Endpoints{},
				"text/event-stream": `an "endpoints" event with the same JSON, at once and after each change`,
			},
			Params: []string{"user: for the connection strings", "database: for the connection strings; default postgres"},
		}},
		{Method: "GET", Path: "/dsn", Role: model.Viewer, Handler: h.getDSN, Doc: server.Doc{
			ID: "getDSN", Summary: "Get a connection string without the password", Blocking: true, Response: api.DSN{},
			Params: []string{
				"driver=libpq|jdbc|pgx|asyncpg|node-postgres|postgres.js: default libpq", "replica=true: prefer a standby",
				"user: default is the owner of the database",
				"database: default is the only one of the user or the spec; with several, the error lists them",
				"via=vip|dns|hosts: kind of address; default is a single virtual IP, else the DNS name, else the hosts",
				"sslrootcert: path of the CA certificate on the client; selects verify-full. Without channel binding, the " +
					"default is CLUSTER-ca.pem, and the response has its content",
				"issuerOnly=true: with sslrootcert, select verify-ca instead",
				"noVerify=true: need no CA certificate, even if the server then proves nothing",
				"pooler=true: connect to the connection pooler", "bulk=true: long TCP timeouts for COPY and restores",
			},
		}},
		{Method: "GET", Path: "/status", Role: model.Viewer, ForHosts: true, Handler: h.getStatus, Doc: server.Doc{
			ID: "getClusterStatus", Summary: "Get a cluster's health, problems and fixes", Blocking: true,
			Response: api.StatusResponse{},
		}},
		{Method: "POST", Path: "/switchover", Role: model.Operator, Handler: h.switchover, Doc: server.Doc{
			ID: "switchover", Summary: "Request a switchover", Request: api.PromotionRequest{}, Response: api.ChangeResult{},
			Params: []string{server.DryRunDoc},
		}},
		{Method: "POST", Path: "/failover", Role: model.Operator, Handler: h.failover, Doc: server.Doc{
			ID: "failover", Summary: "Promote an instance when the primary is unavailable", Request: api.PromotionRequest{},
			Response: api.ChangeResult{},
			Params:   []string{server.DryRunDoc},
		}},
		{
			Method: "POST", Path: "/maintenance", Role: model.Operator, Handler: server.WithBody(h.requestMaintenance),
			Doc: server.Doc{
				ID: "requestMaintenance", Summary: "Request maintenance, such as a restart or a pause of automatic failover",
				Request: api.MaintenanceRequest{}, Response: api.ChangeResult{},
				Params: []string{server.DryRunDoc},
			},
		},
		{
			Method: "GET", Path: "/users/{user}/password", Role: model.Operator, Handler: h.password, AuditReads: true,
			Doc: server.Doc{
				ID: "getPassword", Summary: "Get the password of a managed role", Blocking: true, Response: api.Password{},
				Description: secrets.OperatorsPasswords,
			},
		},
		{Method: "POST", Path: "/users/{user}/password", Role: model.Operator, Handler: h.rotatePassword, Doc: server.Doc{
			ID: "rotatePassword", Summary: "Rotate the password of a managed role", Response: api.Password{},
			Description: secrets.OperatorsPasswords, Params: []string{server.DryRunDoc},
		}},
		{Method: "GET", Path: "/view", Role: model.Viewer, Handler: h.view, Doc: server.Doc{
			ID: "getView", Summary: "Get the input of the latest failover decision (for debugging; the format is unstable)",
			Blocking: true, Response: map[string]any{},
		}},
	}

	for i := range routes {
		routes[i].Path = "/clusters/{name}" + routes[i].Path
		routes[i].Scope = cmp.Or(routes[i].Scope, server.ScopeCluster)
	}
	return routes
}

// crossClusterRoutes act on many clusters, or on one that need not exist yet.
func (h *handlers) crossClusterRoutes() []server.Route {
	return []server.Route{
		{
			Method: "GET", Path: "/clusters", Role: model.Viewer, ForHosts: true, Handler: server.WithSelection(h.listClusters),
			Doc: server.Doc{
				ID: "listClusters", Summary: "List clusters with their health", Blocking: true, Response: api.Clusters{},
				Params: []string{server.SelectorDoc},
			},
		},
		{
			Method: "GET", Path: "/status", Role: model.Viewer, ForHosts: true, Handler: server.WithSelection(h.listStatuses),
			Doc: server.Doc{
				ID: "getStatus", Summary: "List the health of all clusters, worst first", Blocking: true,
				Response: api.Statuses{},
				Params:   []string{"clusters=true: false leaves only the health of the installation", server.SelectorDoc},
			},
		},
		{Method: "GET", Path: "/rebalance", Role: model.Viewer, OnServer: true, Handler: h.planRebalance, Doc: server.Doc{
			ID: "planRebalance", Summary: "Plan the switchovers that spread primaries evenly over the hosts", Blocking: true,
			Response: rebalance.Plan{}, Params: []string{
				"now=true: include clusters outside their maintenance window",
				"evacuate: plan as if the setting evacuated_data_center named this data center",
				"endEvacuation=true: plan as if that setting were unset",
				server.SelectorDoc,
			},
		}},
		{Method: "POST", Path: "/apply", Role: model.Viewer, Handler: h.apply, Scope: server.ScopeHandler, Doc: server.Doc{
			ID: "apply", Summary: "Create or update clusters from a manifest (idempotent); a viewer may only do a dry run",
			Request: server.Media{
				"application/yaml": "acid.zalan.do/v1, kind postgresql; several documents", "application/json": map[string]any{},
			},
			Response: api.ApplyResult{},
			Params: withClaim(
				server.ConfirmDoc,
				"dryRun=true: return the plan without applying it", "file: file name for error messages",
				"revision=0: the revision that the only cluster must have; 0 if it must not exist",
			),
		}},
		{
			Method: "PUT", Path: "/clusters/{name}", Role: model.Operator, Scope: server.ScopeHandler,
			Handler: server.WithBody(h.putCluster),
			Doc: server.Doc{
				ID: "putCluster", Summary: "Create a cluster (revision 0) or replace the given revision", Request: model.Cluster{},
				Response: api.ClusterDetail{}, Params: withClaim(server.ConfirmDoc),
			},
		},
		{
			Method: "GET", Path: "/events", Role: model.Viewer, Handler: h.listEvents, Timeout: server.NoTimeout,
			Doc: server.Doc{
				ID: "listEvents", Summary: "List or stream events", Blocking: true,
				Response: server.Media{
					"application/json": api.Events{}, "application/x-ndjson": model.Event{}, "text/event-stream": "the same events",
				},
				Params: []string{
					"after=0: only events with a higher index", "cluster: only events of this cluster", server.SelectorDoc,
					server.SinceDoc, "limit=200: default 200, or all with since",
					"follow=true: stream JSON lines or, by Accept, server-sent events",
				},
			},
		},
	}
}

func (h *handlers) hostRoutes() []server.Route {
	return []server.Route{
		{
			Method: "GET", Path: "/hosts", Role: model.Viewer, ForHosts: true, Handler: server.WithView(h.listHosts),
			Doc: server.Doc{
				ID: "listHosts", Summary: "List hosts", Blocking: true, Response: api.Hosts{},
			},
		},
		{Method: "POST", Path: "/hosts", Role: model.Admin, Handler: server.WithBody(h.admitHost), Doc: server.Doc{
			ID: "admitHost", Summary: "Issue the certificate and gossip configuration for a new host",
			Request: api.JoinRequest{}, Response: api.JoinResponse{},
		}},
		{
			Method: "PUT", Path: "/hosts/{name}/approval", Role: model.Admin, Handler: server.WithBody(h.approveHost),
			Doc: server.Doc{
				ID: "approveHost", Summary: "Set the data center, labels, server policy and witness flag of a host",
				Params: []string{server.DryRunDoc}, Request: model.HostTraits{}, Response: api.ChangeResult{},
			},
		},
		{Method: "POST", Path: "/hosts/{name}/drain", Role: model.Admin, Handler: h.drain, Doc: server.Doc{
			ID: "drainHost", Summary: "Move the instances of a host to other hosts", Response: api.ChangeResult{},
			Params: []string{server.DryRunDoc},
		}},
		{Method: "POST", Path: "/hosts/{name}/undrain", Role: model.Admin, Handler: h.undrain, Doc: server.Doc{
			ID: "undrainHost", Summary: "Allow instances on a drained host again", Response: api.ChangeResult{},
			Params: []string{server.DryRunDoc},
		}},
		{Method: "PUT", Path: "/hosts/{name}/reboot", Role: model.Admin, Handler: h.planReboot(true), Doc: server.Doc{
			ID: "planReboot", Summary: "Announce the reboot of a host", Response: api.ChangeResult{},
			Description: "Its instances are not replaced until it has booted again. For two minutes its standbys leave the " +
				"sync rule, as far as the durability allows, and for ten minutes its absence alerts nobody.",
		}},
		{Method: "DELETE", Path: "/hosts/{name}/reboot", Role: model.Admin, Handler: h.planReboot(false), Doc: server.Doc{
			ID: "cancelReboot", Summary: "Withdraw the planned reboot of a host", Response: api.ChangeResult{},
		}},
		{Method: "DELETE", Path: "/hosts/{name}", Role: model.Admin, Handler: h.removeHost, Doc: server.Doc{
			ID: "removeHost", Summary: "Remove a stopped host that has no instances", Response: api.ChangeResult{},
			Params: []string{"discardWAL=true: give up WAL that the host has failed to archive", server.DryRunDoc},
		}},
		{
			Method: "POST", Path: "/hosts/{name}/replaced", Role: model.Admin, Handler: server.WithBody(h.replaceHost),
			Doc: server.Doc{
				ID: "replaceHost", Summary: "Revoke the previous certificates of a replaced host",
				Request: api.ReplaceHostRequest{}, Response: api.ChangeResult{},
			},
		},
		{Method: "GET", Path: "/servers", Role: model.Viewer, ForHosts: true, Handler: h.listServers, Doc: server.Doc{
			ID: "listServers", Summary: "List the members of the Raft group", Response: api.Servers{},
		}},
		{
			Method: "POST", Path: "/servers/{name}/recover", Role: model.Admin, Handler: h.recoverGroup, WithoutQuorum: true,
			Local: true,
			Doc: server.Doc{
				ID: "recoverServers", Summary: "Recover from a permanent loss of Raft quorum", Request: api.RecoverRequest{},
				Response:    api.ChangeResult{},
				Description: "Must be sent to the named server, which starts a new Raft group from its local state.",
				Params:      []string{server.DryRunDoc},
			},
		},
	}
}

func (h *handlers) installationRoutes() []server.Route {
	snapshot := server.Media{"application/octet-stream": "a snapshot of the replicated state"}
	return []server.Route{
		{Method: "GET", Path: "/settings", Role: model.Viewer, Handler: server.WithView(h.listSettings), Doc: server.Doc{
			ID: "listSettings", Summary: "List installation-wide settings", Blocking: true, Response: api.Settings{},
		}},
		{Method: "GET", Path: "/settings/{key}", Role: model.Viewer, Handler: server.WithView(h.getSetting), Doc: server.Doc{
			ID: "getSetting", Summary: "Get a setting", Blocking: true, Response: api.Setting{},
		}},
		{Method: "PUT", Path: "/settings/{key}", Role: model.Admin, Handler: h.putSetting, Doc: server.Doc{
			ID: "putSetting", Summary: "Store a setting", Request: new(any), Response: api.Setting{},
			Params: []string{"revision=0: expected revision; 0 for a new setting", server.ConfirmDoc, server.DryRunDoc},
		}},
		{Method: "GET", Path: "/audit", Role: model.Admin, Handler: h.listAuditEntries, OnServer: true, Doc: server.Doc{
			ID: "listAuditEntries", Summary: "List the most recent audit entries", Response: api.AuditLog{},
			Params: []string{
				server.SinceDoc, "limit=200: default 200, or all with since", "cluster: only entries about this cluster",
				"caller: only those of this caller",
			},
		}},
		{Method: "GET", Path: "/ca", Role: model.Viewer, Handler: h.getCA, OnServer: true, Doc: server.Doc{
			ID: "getCA", Summary: "Get the intermediate CA that signs host certificates", Response: api.CA{},
		}},
		{Method: "PUT", Path: "/ca", Role: model.Admin, Handler: server.WithBody(h.setCA), Doc: server.Doc{
			ID: "setCA", Summary: "Replace the intermediate CA", Request: api.CAKey{}, Response: api.ChangeResult{},
			Params: []string{server.DryRunDoc},
		}},
		{
			Method: "DELETE", Path: "/certificates/{fingerprint}", Role: model.Admin, Handler: h.revokeCertificate,
			Doc: server.Doc{
				ID: "revokeCertificate", Summary: "Revoke a certificate by its hexadecimal SHA-256", Response: api.ChangeResult{},
				Params: []string{server.DryRunDoc},
			},
		},
		{
			Method: "GET", Path: "/snapshot", Role: model.Admin, Handler: h.saveSnapshot, Timeout: server.NoTimeout,
			AuditReads: true,
			Doc: server.Doc{
				ID: "saveSnapshot", Summary: "Download a snapshot of the replicated state", Response: snapshot,
			},
		},
		{
			Method: "PUT", Path: "/snapshot", Role: model.Admin, Handler: h.restoreSnapshot, Timeout: server.NoTimeout,
			MaxBody: maxSnapshotBody,
			Doc: server.Doc{
				ID: "restoreSnapshot", Summary: "Restore the replicated state", Request: snapshot, Response: api.ChangeResult{},
				Params: []string{server.DryRunDoc},
			},
		},
		{Method: "GET", Path: "/version", Role: server.Anonymous, Handler: h.version, Doc: server.Doc{
			ID: "getVersion", Summary: "Get the version of the responding daemon", Response: api.Version{},
		}},
		{Method: "GET", Path: "/health", Role: server.Anonymous, Handler: h.health, Doc: server.Doc{
			ID: "getHealth", Summary: "Check that the daemon is running", Response: api.DaemonHealth{},
		}},
	}
}
