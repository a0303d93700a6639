package server

import (
	"net/http"
	"time"

	"github.com/pgctl/pgctl/model"
)

// Anonymous is the Role of a route that needs no credentials. Such routes are also served by [NewPublic]. They are
// not rate limited or audited, and their Timeout and MaxBody are ignored.
const Anonymous model.Role = "anonymous"

// NoTimeout is the Timeout of a route that streams for as long as the client stays connected.
const NoTimeout time.Duration = -1

const (
	maxWait         = 60 * time.Second // upper limit of ?wait=
	defaultTimeout  = maxWait + 30*time.Second
	defaultMaxBody  = 1 << 20
	maxSnapshotBody = 1 << 30
)

// Scope determines whether a caller that is restricted to a team may use a route.
type Scope int

const (
	// ScopeInstallation routes are open to team callers only if they require no more than the viewer role.
	ScopeInstallation Scope = iota
	// ScopeCluster routes act on the cluster in the path parameter {name}. Another team's cluster is not found.
	ScopeCluster
	// ScopeHandler routes leave the team check to the handler; see [CallerFrom].
	ScopeHandler
)

// A HandlerFunc either writes a response or returns an error. The code of a [model.Error] determines the HTTP
// status; other errors are logged and yield 500.
type HandlerFunc func(http.ResponseWriter, *http.Request) error

// Doc describes a route. `make openapi` generates openapi.yaml from it and from the comments of the types it names.
type Doc struct {
	ID, Summary string // the operationId, which generated clients use as a name, and one line; both are required
	Description string

	// Request and Response are each a value of the type of the JSON body, or a [Media]. Response is required.
	Request, Response any
	// Params lists the query parameters, and the wildcards of the path that need explaining, as "name: description" or
	// "name=example: description". The example gives the type: true, a number, text, or all values as in a|b. The
	// description of a required query parameter starts with "required".
	Params []string
	// Blocking adds the parameters index, wait and consistent; see [ReadState].
	Blocking bool
}

// Media describes a body by content type. Each value is of the type of the JSON, or a string that describes the bytes.
type Media map[string]any

// A Route is one operation of the API.
type Route struct {
	Method  string
	Path    string     // http.ServeMux pattern, relative to api.Prefix
	Role    model.Role // minimum role, or Anonymous; required
	Handler HandlerFunc
	Doc     Doc

	Scope   Scope
	Timeout time.Duration // 0 means 90 seconds
	MaxBody int64         // in bytes; 0 means 1 MiB

	// AuditReads records GET requests in the audit log, for responses that contain secrets. Other methods are always
	// recorded.
	AuditReads bool
	// ReadOnly makes a POST request count as a read, which is neither audited nor passed to a server.
	ReadOnly bool
	// WithoutQuorum accepts a token even if the Raft leader cannot confirm that it has not been revoked.
	WithoutQuorum bool

	// An agent passes audited requests to a Raft server and serves the others itself. OnServer also passes on a GET
	// request, if only a server can answer it. Local passes on nothing; on an agent, the handler then cannot change
	// the store.
	OnServer, Local bool
	// TLSOnly keeps an Anonymous route that carries secrets out of [NewPublic].
	TLSOnly bool
}

// routes returns the built-in routes, followed by those of feature packages.
func (s *server) routes() []Route {
	routes := append(s.clusterRoutes(), s.installationRoutes()...)
	for _, route := range s.Routes {
		route.Handler = s.featureHandler(route)
		routes = append(routes, route)
	}
	return routes
}

func (s *server) clusterRoutes() []Route {
	routes := []Route{
		{Method: "GET", Path: "", Role: model.Viewer, Handler: s.getCluster},
		{Method: "PUT", Path: "", Role: model.Operator, Handler: s.putCluster},
		{Method: "DELETE", Path: "", Role: model.Operator, Handler: s.deleteCluster},
		{Method: "POST", Path: "/undelete", Role: model.Operator, Handler: s.undelete},
		{Method: "GET", Path: "/endpoints", Role: Anonymous, Handler: s.endpoints},
		{Method: "GET", Path: "/dsn", Role: model.Viewer, Handler: s.getDSN},
		{Method: "GET", Path: "/status", Role: model.Viewer, Handler: s.getStatus},
		{Method: "POST", Path: "/switchover", Role: model.Operator, Handler: s.switchover},
		{Method: "POST", Path: "/failover", Role: model.Operator, Handler: s.failover},
		{Method: "POST", Path: "/maintenance", Role: model.Operator, Handler: s.requestMaintenance},
		{Method: "GET", Path: "/users/{user}/password", Role: model.Admin, Handler: s.password, AuditReads: true},
		{Method: "POST", Path: "/users/{user}/password", Role: model.Admin, Handler: s.rotatePassword},
		{Method: "GET", Path: "/view", Role: model.Viewer, Handler: s.view},
	}
	for i := range routes {
		routes[i].Path, routes[i].Scope = "/clusters/{name}"+routes[i].Path, ScopeCluster
	}
	return routes
}

func (s *server) installationRoutes() []Route {
	return []Route{
		{Method: "GET", Path: "/clusters", Role: model.Viewer, Handler: s.listClusters},
		{Method: "GET", Path: "/status", Role: model.Viewer, Handler: s.listStatuses},
		{Method: "GET", Path: "/rebalance", Role: model.Viewer, Handler: s.planRebalance},
		// Viewers may only do a dry run; the handler checks that.
		{Method: "POST", Path: "/apply", Role: model.Viewer, Handler: s.apply, Scope: ScopeHandler},
		{Method: "GET", Path: "/hosts", Role: model.Viewer, Handler: s.listHosts},
		{Method: "POST", Path: "/hosts", Role: model.Admin, Handler: s.admitHost},
		{Method: "POST", Path: "/hosts/{name}/drain", Role: model.Admin, Handler: s.drain},
		{Method: "POST", Path: "/hosts/{name}/undrain", Role: model.Admin, Handler: s.undrain},
		{Method: "DELETE", Path: "/hosts/{name}", Role: model.Admin, Handler: s.removeHost},
		{Method: "POST", Path: "/hosts/{name}/replaced", Role: model.Admin, Handler: s.replaceHost},
		{Method: "GET", Path: "/servers", Role: model.Viewer, Handler: s.listServers},
		{
			Method: "POST", Path: "/servers/{name}/recover", Role: model.Admin, Handler: s.recoverGroup,
			WithoutQuorum: true, Local: true,
		},
		{Method: "GET", Path: "/events", Role: model.Viewer, Handler: s.listEvents, Timeout: NoTimeout},
		{Method: "GET", Path: "/settings", Role: model.Viewer, Handler: s.listSettings},
		{Method: "GET", Path: "/settings/{key}", Role: model.Viewer, Handler: s.getSetting},
		{Method: "PUT", Path: "/settings/{key}", Role: model.Admin, Handler: s.putSetting},
		{Method: "GET", Path: "/audit", Role: model.Admin, Handler: s.listAuditEntries},
		{Method: "GET", Path: "/ca", Role: model.Viewer, Handler: s.getCA, OnServer: true},
		{Method: "PUT", Path: "/ca", Role: model.Admin, Handler: s.setCA},
		{Method: "DELETE", Path: "/certificates/{fingerprint}", Role: model.Admin, Handler: s.revokeCertificate},
		{
			Method: "GET", Path: "/snapshot", Role: model.Admin, Handler: s.saveSnapshot,
			Timeout: NoTimeout, AuditReads: true,
		},
		{
			Method: "PUT", Path: "/snapshot", Role: model.Admin, Handler: s.restoreSnapshot,
			Timeout: NoTimeout, MaxBody: maxSnapshotBody,
		},
		{Method: "GET", Path: "/version", Role: Anonymous, Handler: s.version},
		{Method: "GET", Path: "/health", Role: Anonymous, Handler: s.health},
		{Method: "GET", Path: "/openapi.yaml", Role: Anonymous, Handler: s.openAPI},
	}
}
