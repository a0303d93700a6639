package daemon

import "github.com/pgctl/pgctl/node/features/upgrades"

func (d *daemon) newUpgradeAgent() *upgrades.Agent {
	return &upgrades.Agent{
		Host: d.config.Name, Address: d.config.Address, Store: d.store, Jobs: d.node.Jobs, Locate: d.backups.Locate,
		Versions: d.versions.list, Log: d.log,
	}
}
