package host

import "context"

// postgresUser is the default of the daemon's postgres_user.
const postgresUser = "postgres"

// addPostgresUser creates the user that otherwise comes with PostgreSQL's packages. A witness needs it too: as the Raft
// leader it deletes the expired backups of purged clusters, which it must not do as root.
func addPostgresUser(ctx context.Context) error {
	return run(ctx, "useradd", "--system", "--user-group", "--home-dir", "/var/lib/postgresql", postgresUser)
}
