package config

import (
	"fmt"
	"slices"
	"strings"
)

// Upstream identifies an instance to connect to as ReplicationRole, for streaming, a base backup or
// pg_rewind.
type Upstream struct {
	Host     string // IP address, or a name in the certificate
	Port     int
	Name     string // application_name; members use Incarnation.MemberName
	Passfile string
	CA       string
	Bulk     bool // use long timeouts, for base backups and pg_rewind
}

// Conninfo returns a libpq connection string for u, with timeouts that let both ends detect a dead peer.
//
// The sender's tcp_user_timeout is set per connection. Set globally, it would make Linux drop any client that
// pauses that long while reading a large result.
func Conninfo(u Upstream) string { return conninfo(u, true) }

// GoConninfo is like Conninfo for pgx, which does not know libpq's TCP options.
func GoConninfo(u Upstream) string { return conninfo(u, false) }

func conninfo(u Upstream, libpq bool) string {
	connect, milliseconds, seconds, extra := "2", "5000", "5s", ""
	if u.Bulk {
		connect, milliseconds, seconds = "20", "60000", "60s"
		extra = " -c statement_timeout=0 -c role=none" // pg_rewind runs SQL, under the defaults of the database
	}
	pairs := [][2]string{
		{"host", u.Host},
		{"port", fmt.Sprint(u.Port)},
		{"user", ReplicationRole},
		{"dbname", "postgres"}, // for SQL sessions; a WAL receiver ignores it
		{"application_name", u.Name},
		{"passfile", u.Passfile},
		{"sslmode", "verify-ca"},
		{"sslrootcert", u.CA},
		// Every cluster has a certificate from that CA. One that has taken the port could otherwise ask for the password.
		{"channel_binding", "require"},
		{"connect_timeout", connect},
		{"tcp_user_timeout", milliseconds},
		{"keepalives_idle", "2"},
		{"keepalives_interval", "1"},
		{"keepalives_count", "3"},
		{"options", "-c wal_sender_timeout=" + seconds + " -c tcp_user_timeout=" + seconds +
			" -c idle_session_timeout=0" + extra},
	}
	pairs = slices.DeleteFunc(pairs, func(p [2]string) bool {
		return !libpq && (p[0] == "tcp_user_timeout" || strings.HasPrefix(p[0], "keepalives"))
	})
	words := make([]string, len(pairs))
	for i, p := range pairs {
		words[i] = p[0] + "='" + strings.NewReplacer(`\`, `\\`, `'`, `\'`).Replace(p[1]) + "'"
	}
	return strings.Join(words, " ")
}
