// Package classes gives clusters the values of their class, holds them to its rules, and plans a change of a class.
//
// The values are copied into the spec of each member when it is planned, so the rest of pgctl knows nothing of classes.
// A member keeps its version of the class until a rollout plans it again; see package waves.
package classes

import (
	"net/http"

	"github.com/pgctl/pgctl/api/client"
	"github.com/pgctl/pgctl/model/settings"
	"github.com/pgctl/pgctl/node/feature"
	"github.com/pgctl/pgctl/node/features/waves"
	"github.com/pgctl/pgctl/node/server"
	"github.com/pgctl/pgctl/node/service"
	"github.com/pgctl/pgctl/raftstore/fsm"
)

var defaultClass = settings.Key[string]{Name: "defaults.class", Doc: "Class of new clusters that name none"}

// Service changes classes and their members.
type Service struct {
	store fsm.Store
	rest  *client.Client // of this daemon
}

// NewService returns one that plans and changes the members through apiHandler.
func NewService(env feature.Env, apiHandler http.Handler) Service {
	return Service{store: env.Store, rest: client.NewInProcess(server.Transport{Handler: apiHandler})}
}

// New returns the feature.
func New(s Service) feature.Feature {
	return feature.Feature{
		Routes:            s.routes(),
		LeaderControllers: []service.Controller{catchUp(s.store)},
		Settings:          []settings.Declaration{defaultClass},
		Planner: feature.Planner{
			Complete: []feature.Step{inherit},
			Verify:   []feature.Step{checkRules},
			Review:   []feature.ReviewFunc{explain},
		},
	}
}

// Change returns how a rollout brings the latest version of a class to its members.
func (s Service) Change() waves.Change { return waves.Change{Make: s.follow, Lacking: lacking} }
