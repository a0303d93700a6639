// Package pooler configures and controls PgBouncer 1.18 or later. Package node/features/poolers decides what it
// should do.
package pooler

import (
	"fmt"
	"maps"
	"net/netip"
	"path/filepath"
	"slices"
	"strings"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/postgres/hba"
)

// Files in a pooler's directory.
const (
	iniFile   = "pgbouncer.ini"
	hbaFile   = "hba.conf"
	usersFile = "users.txt"
	certFile  = "server.pem"
	keyFile   = "server.key"
	caFile    = "ca.pem"
	logFile   = "pgbouncer.log"
)

// adminUser is the daemon's name on the admin console. It is accepted only on the Unix socket.
const adminUser = "pgctl"

// Config is the configuration of one PgBouncer process.
type Config struct {
	Spec    model.Pooler
	Version string // of PgBouncer
	Listen  string // an IP address or "*"; a change requires a restart
	Address string // IP address of this host, from which CheckLogin connects
	// ServerHost and ServerPort locate the PostgreSQL instance to which all databases are routed.
	ServerHost string
	ServerPort int
	// ServerProof is what that instance must show. PgBouncer has no channel binding.
	ServerProof model.ServerProof
	// SourceRanges are the addresses and CIDR blocks of the permitted clients, besides loopback. PostgreSQL sees only the
	// pooler's address, so the pooler has to enforce them.
	SourceRanges []string
	// ReachesPostgres means that pg_hba.conf is sure to admit Spec.User to the database postgres.
	ReachesPostgres bool
}

// lookupDatabase is another name for the database postgres, so that auth_query has a pool to itself.
const lookupDatabase = "pgctl_lookup"

// hasVersion121 reports whether PgBouncer knows auth_dbname and max_prepared_statements.
func (c Config) hasVersion121() bool {
	var major, minor int
	_, err := fmt.Sscanf(c.Version, "%d.%d", &major, &minor)
	return err == nil && (major > 1 || minor >= 21)
}

// ini renders pgbouncer.ini for a process that keeps its files in dir.
//
// server_login_retry is short because PgBouncer waits all of it after a failed connection, even if the host has
// changed since.
func (c Config) ini(dir string, port int) string {
	var b strings.Builder
	set := func(name string, value any) { fmt.Fprintf(&b, "%s = %v\n", name, value) }

	// A database then admits logins before it has the function of auth_query, and whatever its privileges are.
	hasLookupDatabase := c.hasVersion121() && c.ReachesPostgres

	b.WriteString("; Written by pgctl; changes here are overwritten.\n[databases]\n")
	server := fmt.Sprintf("host=%s port=%d", c.ServerHost, c.ServerPort)
	set("*", server)
	if hasLookupDatabase {
		set(lookupDatabase, server+" dbname=postgres")
	}

	b.WriteString("\n[pgbouncer]\n")
	set("listen_addr", c.Listen)
	set("listen_port", port)
	set("listen_backlog", 4096)
	set("unix_socket_dir", dir)
	set("unix_socket_mode", "0700")

	set("admin_users", adminUser)
	set("auth_type", "hba")
	set("auth_hba_file", filepath.Join(dir, hbaFile))
	set("auth_file", filepath.Join(dir, usersFile))
	set("auth_user", c.Spec.User)
	set("auth_query", fmt.Sprintf(`SELECT * FROM "%s".user_lookup($1)`, c.Spec.Schema))

	set("client_tls_sslmode", "require")
	set("client_tls_cert_file", filepath.Join(dir, certFile))
	set("client_tls_key_file", filepath.Join(dir, keyFile))
	set("client_tls_ca_file", filepath.Join(dir, caFile)) // otherwise each reload parses the system's roots
	set("server_tls_sslmode", c.ServerProof)
	set("server_tls_ca_file", filepath.Join(dir, caFile))

	set("pool_mode", c.Spec.Mode)
	set("max_db_connections", c.PoolSize())
	set("server_connect_timeout", 3)
	set("server_login_retry", 0.2)

	const since121 = "max_prepared_statements"
	parameters := c.parameters()
	for _, name := range slices.Sorted(maps.Keys(parameters)) {
		if name != since121 {
			set(name, parameters[name])
		}
	}

	// These come last: a process that is older than the installed version stops reading there.
	if c.hasVersion121() {
		set(since121, parameters[since121])
	}
	if hasLookupDatabase {
		set("auth_dbname", lookupDatabase)
	}
	return b.String()
}

// hba renders auth_hba_file. It skips sources that are not IP addresses or CIDR blocks.
//
// The method md5 uses SCRAM for a role whose password is stored that way. Whether the others get in is up to
// pg_hba.conf. The Unix socket is trusted, because only the OS user that can read the password file can open it.
func (c Config) hba() string {
	networks := []string{"127.0.0.0/8", "::1/128"}
	for _, source := range c.SourceRanges {
		if prefix, err := netip.ParsePrefix(source); err == nil {
			networks = append(networks, prefix.Masked().String())
		} else if addr, err := netip.ParseAddr(source); err == nil {
			networks = append(networks, netip.PrefixFrom(addr, addr.BitLen()).String())
		}
	}
	slices.Sort(networks)

	user := hba.Quote(c.Spec.User)
	text := "local pgbouncer " + adminUser + " trust\nlocal all " + user + " trust\n"
	if addr, err := netip.ParseAddr(c.Address); err == nil {
		text += fmt.Sprintf("hostssl all %s %s scram-sha-256\n", user, netip.PrefixFrom(addr, addr.BitLen()))
	}
	for _, everywhere := range []string{"0.0.0.0/0", "::/0"} {
		text += fmt.Sprintf("host all %s,%s %s reject\n", adminUser, user, everywhere)
	}
	for _, network := range slices.Compact(networks) {
		text += "hostssl all all " + network + " md5\n"
	}
	return text
}

// Secrets are the credentials of a PgBouncer process.
type Secrets struct {
	User, Password string // of the role that runs auth_query
	Cert, Key, CA  []byte // PEM
}

// quote quotes a word for auth_file or the admin console.
func quote(word string) string { return `"` + strings.ReplaceAll(word, `"`, `""`) + `"` }

func (s Secrets) users() string {
	return quote(adminUser) + ` ""` + "\n" + quote(s.User) + " " + quote(s.Password) + "\n"
}
