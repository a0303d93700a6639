package daemon

import (
	"crypto/sha256"
	"encoding/hex"

	"github.com/pgctl/pgctl/node/features/backups"
	"github.com/pgctl/pgctl/node/instance"
)

func (d *daemon) newBackupAgent(deps instance.Deps) backups.Agent {
	return backups.Agent{
		Host: d.config.Name, Address: d.config.Address, Store: d.store, Node: d.node, Secrets: d.namedSecrets,
		Versions: d.versions.list, RecordEvent: d.events.record, Log: d.log, Passwords: d.secrets.Passwords,
		Locate: deps.Locate,
	}
}

// newSnapshotter names the installation after the fingerprint of its CA.
func (d *daemon) newSnapshotter() *backups.Snapshotter {
	fingerprint := sha256.Sum256(d.identity.CACertificates()[0].Raw)
	return &backups.Snapshotter{
		Store: d.store, Installation: hex.EncodeToString(fingerprint[:6]), RecordEvent: d.events.record,
	}
}
