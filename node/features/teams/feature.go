package teams

import (
	"github.com/pgctl/pgctl/node/feature"
	"github.com/pgctl/pgctl/node/features/backups"
	"github.com/pgctl/pgctl/node/peer"
	"github.com/pgctl/pgctl/node/secrets"
	"github.com/pgctl/pgctl/node/service"
)

// New returns the feature that gives the members of teams their roles, and keeps teams within their allow lists.
func New(env feature.Env, sizes *backups.Sizes) feature.Feature {
	deps := NewDeps(env)
	meter := useMeter{Env: env, sizes: sizes}
	return feature.Feature{
		Routes:            append(routes(env.Store), usageRoute(meter)),
		Methods:           map[string]peer.Method{methodUse: peer.Handle(peer.AnyHost, meter.local)},
		LeaderControllers: []service.Controller{deps.Poller()},
		Reconcilers:       deps.Reconcilers(),
		Planner:           feature.Planner{Prepare: []feature.Step{checkAllowed, describeMove}},
		Settings:          declaredSettings(),
		Secrets:           secrets.Checks{Clusters: SecretUses, Installation: SettingUses},
		Hooks:             feature.Hooks{AccessSettings: accessSettings()},
	}
}

// NewDeps returns the part of env that this package uses.
func NewDeps(env feature.Env) Deps {
	return Deps{Store: env.Store, Secrets: env.Secrets, RecordEvent: env.RecordEvent}
}

// checkAllowed refuses references outside the cluster that are not on the allow lists of its team.
func checkAllowed(p *feature.Plan) (warnings []string, err error) {
	known := backups.DefaultRepository(p.State).References()
	if p.Current != nil { // it may be changing its team
		known = append(known, p.Current.Spec.References()...)
	}
	return nil, p.State.CheckAllowed(p.Caller, p.Wanted.Team, p.Wanted.Spec.References(), known...)
}
