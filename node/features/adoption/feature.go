// Package adoption takes over running PostgreSQL servers where they are, and gives clusters back to Patroni or systemd.
//
// Package preflight makes the plan. The store then leads through the steps of a [model.OwnerChange], and each member's
// host carries them out with package member. docs/internals/protocol.md says why there is always exactly one owner.
package adoption

import (
	"context"
	"net/http"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/feature"
	"github.com/pgctl/pgctl/node/features/adoption/preflight"
	"github.com/pgctl/pgctl/node/health"
	"github.com/pgctl/pgctl/node/operations"
	"github.com/pgctl/pgctl/node/service"
	"github.com/pgctl/pgctl/raftstore/fsm"
)

// StatusFunc returns the status of a cluster.
type StatusFunc func(*fsm.State, *model.Cluster) api.ClusterStatus

// LeftoversFunc describes the data that the hosts have set aside for a cluster, in a line each.
type LeftoversFunc func(context.Context, *fsm.State, *model.Cluster) []string

// New returns the feature. It creates clusters through restAPI, so that they are planned like any other.
func New(env feature.Env, restAPI http.Handler, status StatusFunc, leftovers LeftoversFunc) feature.Feature {
	h := handlers{Env: env, examiner: preflight.New(env), restAPI: restAPI, leftovers: leftovers}
	planner := feature.Planner{
		Complete: []feature.Step{addFormerOwner},
		Review:   []feature.ReviewFunc{notePlanned, warnOfUpgrade},
	}

	return feature.Feature{
		Routes:            h.routes(),
		Methods:           h.examiner.Methods(),
		HostControllers:   []service.Controller{worker{env}.controller()},
		LeaderControllers: []service.Controller{supervisor{env, status}.controller()},
		Planner:           planner,
		Health:            []health.Rules{healthRules()},
		Operations: operations.Kinds{
			model.OpAdopt:   {Cancel: operations.Withdraw},
			model.OpRelease: {Cancel: operations.Withdraw},
		},
	}
}
