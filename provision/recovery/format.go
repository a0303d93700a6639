// Package recovery rebuilds a lost installation in a new one. It reads a snapshot from the repository, and is a client
// of the new installation's REST API.
package recovery

import (
	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/model"
)

// Installation is the part of the state that makes sense on other hosts and with another secret key. It is the content
// of installation.json, which later versions of pgctl must be able to read.
type Installation struct {
	Settings      map[string]string    `json:"settings"` // the values are JSON
	Secrets       []api.Secret         `json:"secrets"`
	PostgresTeams []model.PostgresTeam `json:"postgresTeams"`
	Classes       []model.Class        `json:"classes,omitempty"`
	Clusters      []SavedCluster       `json:"clusters"` // without deleted ones; ordered by port

	// Series has those of all clusters, including deleted and purged ones; for each name and team, the newest is first.
	// A current one may have more backups and WAL than it says, but not less WAL.
	Series []model.SeriesEntry `json:"series,omitempty"`

	VirtualIPPools []model.VirtualIPPool `json:"virtualIPPools,omitempty"`
	GitSources     []model.GitConfig     `json:"gitSources,omitempty"`
	DNSUpdates     *api.DNSUpdates       `json:"dnsUpdates,omitempty"`
	Revoked        []string              `json:"revoked,omitempty"` // fingerprints, for the same root CA
}

// SavedCluster is what a recovery needs to create a cluster again.
type SavedCluster struct {
	Name      string            `json:"name"`
	Manifest  string            `json:"manifest"`
	Addresses model.Reservation `json:"addresses"`
	Origin    model.Clone       `json:"origin,omitzero"` // from where its data was restored, if it was
	Passwords []api.Secret      `json:"passwords"`

	deleted bool // it was deleted after the target of a recovery
	later   bool // the last snapshot before that target lacks it
}
