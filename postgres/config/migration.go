package config

import "github.com/pgctl/pgctl/model"

// The roles that a cluster has during a migration. They log in over TLS only.
const (
	MigrationRole = "pgctl_migration" // a superuser, from the hosts of both sides
	FeedRole      = "pgctl_feed"      // can only replicate; the source of an import subscribes as this role
)

// FenceSetting is a custom parameter that has the model.Fence of a primary.
const FenceSetting = "pgctl.fence"

// Migration is what a logical import or an online upgrade requires of an instance. The zero value is none.
type Migration struct {
	Fence model.Fence // applies to a primary; standbys still serve reads
	Hosts []string    // addresses from which MigrationRole may log in
	// Feed admits FeedRole from any address: a managed service does not connect from the one on which it listens.
	Feed bool
}

func (s Settings) fenced() bool { return s.Migration.Fence != "" && !s.Standby }

// migrationLines returns the pg_hba.conf lines for the roles of a migration. Copies of a cluster have those roles too,
// so they are rejected even without one.
func (s Settings) migrationLines() (lines []string, err error) {
	hosts, err := networks("migrationHosts", s.Migration.Hosts)
	if s.Open {
		for _, host := range hosts {
			lines = append(lines, "hostssl all "+MigrationRole+" "+host+" scram-sha-256")
		}
		if s.Migration.Feed {
			lines = append(lines, "hostssl all "+FeedRole+" all scram-sha-256")
		}
	}

	const both = MigrationRole + "," + FeedRole
	return append(lines, "local all,replication "+both+" reject", "host all,replication "+both+" all reject"), err
}
