package daemon

import (
	"crypto/sha256"
	"encoding/hex"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/features/backups"
	"github.com/pgctl/pgctl/node/instance"
	"github.com/pgctl/pgctl/provision/postgres/control"
)

func (d *daemon) newBackupAgent(deps instance.Deps) backups.Agent {
	return backups.Agent{
		Host: d.config.Name, Address: d.config.Address, Store: d.store, Node: d.node, Secrets: d.namedSecrets,
		Versions: d.versions.list, RecordEvent: d.events.record, Log: d.log, Passwords: d.secrets.Passwords,
		Locate: func(i model.Instance, c model.Cluster) (*control.Instance, error) { return instance.Locate(deps, i, c) },
	}
}

// newSnapshotter names the installation after the fingerprint of its CA.
func (d *daemon) newSnapshotter() *backups.Snapshotter {
	fingerprint := sha256.Sum256(d.identity.CACertificates()[0].Raw)
	return &backups.Snapshotter{
		Store: d.store, Installation: hex.EncodeToString(fingerprint[:6]), RecordEvent: d.events.record,
	}
}

func (d *daemon) newReplacer() *backups.Replacer {
	return &backups.Replacer{Store: d.store, Peers: d.peers, LiveStatus: d.live.Instances, NewIncarnation: newIncarnation}
}
