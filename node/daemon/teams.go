package daemon

import (
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/features/drop"
	"github.com/pgctl/pgctl/node/features/teams"
	"github.com/pgctl/pgctl/node/instance"
	"github.com/pgctl/pgctl/provision/postgres/control"
)

func (d *daemon) teamsDeps() teams.Deps {
	return teams.Deps{Store: d.store, Secrets: d.namedSecrets, RecordEvent: d.events.record}
}

func (d *daemon) dropDeps(deps instance.Deps) drop.Deps {
	return drop.Deps{
		Store: d.store, RoleOrigin: d.teamsDeps().Origin,
		Locate: func(i model.Instance, c model.Cluster) (*control.Instance, error) { return instance.Locate(deps, i, c) },
	}
}
