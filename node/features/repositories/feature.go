// Package repositories keeps the identities of backup repositories. It marks the repositories in the settings, reports
// the hosts that find something else in place of a repository, and lets an admin accept a replacement. Any other
// repository is marked by its first writer; see backups.Markers.
//
// Package backup enforces an identity, which it gets with the access to the repository.
package repositories

import (
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/model/settings"
	"github.com/pgctl/pgctl/node/feature"
	"github.com/pgctl/pgctl/node/features/backups"
	"github.com/pgctl/pgctl/node/health"
	"github.com/pgctl/pgctl/node/peer"
	"github.com/pgctl/pgctl/node/service"
)

// New returns the feature.
func New(env feature.Env, markers *backups.Markers) feature.Feature {
	k := &keeper{Env: env, markers: markers, faults: map[string]model.RepositoryFault{}}
	return feature.Feature{
		Routes:            k.routes(),
		Methods:           map[string]peer.Method{methodMark: peer.Handle(peer.ServersOnly, k.serveMark)},
		HostControllers:   []service.Controller{k.hostController()},
		LeaderControllers: []service.Controller{k.leaderController()},
		Details:           []feature.DetailsFunc{k.addDetails},
		Health:            []health.Rules{healthRules()},
		Settings:          []settings.Declaration{backups.S3Role},
	}
}
