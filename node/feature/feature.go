// Package feature is the boundary between the daemon's core and its features. A feature gets an [Env] and returns a
// [Feature]. Package features lists them, and the core sees only their [Join].
//
// A feature's New only builds a value: it does no I/O, starts nothing and calls nothing in its Env. With the zero Env
// it therefore still describes its routes and settings, from which the reference is generated.
package feature

import (
	"context"
	"net/http"
	"time"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/model/settings"
	"github.com/pgctl/pgctl/node/forward"
	"github.com/pgctl/pgctl/node/ha"
	"github.com/pgctl/pgctl/node/health"
	"github.com/pgctl/pgctl/node/instance"
	"github.com/pgctl/pgctl/node/operations"
	"github.com/pgctl/pgctl/node/peer"
	"github.com/pgctl/pgctl/node/secrets"
	"github.com/pgctl/pgctl/node/server"
	"github.com/pgctl/pgctl/node/service"
	"github.com/pgctl/pgctl/raftstore/fsm"
)

// A Feature is everything that one part of pgctl adds to the daemon. All fields are optional.
type Feature struct {
	Routes         []server.Route          // of the REST API
	InstanceRoutes []forward.Route         // of the REST API, served by the host of an instance
	Pages          map[string]http.Handler // outside the REST API and its authentication, by http.ServeMux pattern
	Methods        map[string]peer.Method  // that other daemons call, by name

	// These all start concurrently once the daemon listens, and have all returned before it closes the store.
	HostControllers   []service.Controller // run on every host, once its copy of the state has caught up
	EarlyControllers  []service.Controller // run on every host at once, so they must tolerate a stale state
	LeaderControllers []service.Controller // run while this host is the Raft leader
	Services          []service.Service    // run on every host at once; for servers, which have no keys to reconcile

	// Reconcilers run for each local instance while it accepts connections.
	Reconcilers []instance.BackgroundReconciler
	// Details add facts about a local instance to each heartbeat.
	Details []DetailsFunc
	// ConfigInputs tell when the hooks that shape the configuration of instances have a new answer.
	ConfigInputs []ChangedFunc

	// InstallationProblems find those that belong to no cluster. Their codes must be declared in Health. They run for
	// every status, usually on the Raft leader, and must be quick.
	InstallationProblems []func(*fsm.State) []api.Problem

	Planner    Planner
	Health     []health.Rules // its problems, and its part of a cluster's status
	Operations operations.Kinds
	Settings   []settings.Declaration // the API refuses a setting that no feature declares
	Secrets    secrets.Checks         // an agent can read only the secrets that its clusters use
	Hooks      Hooks
}

// A DetailsFunc sets the fields of details that its feature owns. It must not block.
type DetailsFunc func(i model.Instance, isPrimary bool, details *model.InstanceDetails)

// A ChangedFunc returns the store index of the last change that matters to a cluster. It must not block.
type ChangedFunc func(cluster string) uint64

// Hooks are the questions of the core that exactly one feature answers.
type Hooks struct {
	// Instance is passed to every local instance. Its fields may come from different features.
	Instance instance.Hooks

	// See node.Config.
	WarmUp func(ctx context.Context, cluster string, to model.Incarnation)

	// See membership.Registrar.
	ReadyPools func(context.Context) ([]string, error)
	Capacity   func(stored *model.Capacity, pools []string) *model.Capacity

	// People authenticates the bearer tokens that pgctl did not issue.
	People server.People
	// AccessSettings names the settings that decide who has a role in a cluster; see raftstore.Store.KeepAccess.
	AccessSettings []string
	// Outlook returns, by instance name, what will become of those instances of a cluster whose hosts are lost.
	Outlook func(state *fsm.State, hosts map[string]ha.HostStatus, c *model.Cluster) map[string]string
	// WarnOfNewHost returns warnings for a plan, which name the recent clients of a cluster whose lists of hosts would
	// lack a new instance. replaced is the instance that leaves in its place, or "".
	WarnOfNewHost func(ctx context.Context, state *fsm.State, c *model.Cluster, replaced string) []string
	// InstallationStatus returns the health of what belongs to no cluster.
	InstallationStatus func(state *fsm.State, now time.Time) api.InstallationStatus
}
