package daemon

import "github.com/pgctl/pgctl/node/features/teams"

func (d *daemon) teamsDeps() teams.Deps {
	return teams.Deps{Store: d.store, Secrets: d.namedSecrets, RecordEvent: d.events.record}
}
