package dsn

import (
	"slices"

	"github.com/pgctl/pgctl/api"
)

// parameters returns what the driver understands of instance selection, TLS and timeouts.
func (c connection) parameters() []parameter {
	connectTimeout := []parameter{{"connect_timeout", c.connectTimeout()}}
	switch c.Driver {
	case api.DriverJDBC:
		return slices.Concat(c.selection("targetServerType", "preferSecondary"), c.tls(),
			[]parameter{{"connectTimeout", c.connectTimeout()}, {"tcpKeepAlive", "true"}},
			c.ifTransactionPooling(parameter{"prepareThreshold", "0"}))
	case api.DriverAsyncpg:
		return slices.Concat(c.sessionAttrs(), c.tls())
	case api.DriverNodePostgres: // without uselibpqcompat, it verifies the certificate under sslmode=require
		return append(c.tls(), parameter{"uselibpqcompat", "true"})
	case api.DriverPgx:
		return slices.Concat(c.sessionAttrs(), c.tls(), connectTimeout,
			c.ifTransactionPooling(parameter{"default_query_exec_mode", "cache_describe"}))
	case api.DriverPostgresJS:
		return slices.Concat(c.sessionAttrs(), c.tls(), connectTimeout, []parameter{{"keep_alive", "2"}},
			c.ifTransactionPooling(parameter{"prepare", "false"}, parameter{"max_pipeline", "1"}))
	}
	return slices.Concat(c.sessionAttrs(), c.tls(), connectTimeout, c.libpqKeepalives())
}

// ifTransactionPooling returns the parameters that a driver needs only behind PgBouncer in transaction mode. They turn
// off named prepared statements, which PgBouncer supports there only from version 1.21, while Debian 12 has 1.18.
// Behind that version, the pipelined queries of postgres.js also hang or fail.
func (c connection) ifTransactionPooling(list ...parameter) []parameter {
	if !c.transactionPooling {
		return nil
	}
	return list
}

// sessionAttrs asks for "primary" rather than "read-write", which postgres.js lets a standby satisfy and which
// excludes a primary with default_transaction_read_only.
func (c connection) sessionAttrs() []parameter {
	return c.selection("target_session_attrs", "prefer-standby")
}

func (c connection) selection(key, replica string) []parameter {
	switch {
	case c.Pooler: // the pooler selects the instance, and may report an outdated in_hot_standby
		return nil
	case c.Replica:
		return []parameter{{key, replica}}
	case c.Via == api.ViaVIP && c.Driver == api.DriverJDBC: // it would reject a primary that refuses writes
		return nil
	}
	return []parameter{{key, "primary"}}
}

// tls returns the strongest demands on the server that the driver, the role and the path allow.
func (c connection) tls() []parameter {
	list := []parameter{{"sslmode", "require"}}
	switch {
	case c.RootCert == "":
	case c.IssuerOnly:
		list = []parameter{{"sslmode", "verify-ca"}, {"sslrootcert", c.RootCert}}
	default:
		list = []parameter{{"sslmode", "verify-full"}, {"sslrootcert", c.RootCert}}
	}

	switch {
	case c.scram && !c.Pooler && c.Driver == api.DriverJDBC:
		return append(list, parameter{"channelBinding", "require"})
	case c.bindsChannel():
		return append(list, parameter{"channel_binding", "require"})
	case c.scram && (c.Driver == api.DriverPgx || c.Driver == api.DriverPostgresJS): // libpq before 16 rejects it
		return append(list, parameter{"require_auth", "scram-sha-256"})
	}
	return list
}

// bindsChannel reports whether the string can rely on channel binding. PgBouncer and asyncpg lack it, node-postgres
// cannot insist on it, and pgjdbc before 42.7.7 logs in without it although the string requires it.
func (c connection) bindsChannel() bool {
	unreliable := []api.Driver{api.DriverAsyncpg, api.DriverNodePostgres, api.DriverJDBC}
	return c.scram && !c.Pooler && !slices.Contains(unreliable, c.Driver)
}

// connectTimeout is in seconds and applies to each address.
func (c connection) connectTimeout() string {
	switch {
	case c.Pooler: // a login waits while the pooler is paused for a switchover
		return "30"
	case len(c.hosts) > 1 && !c.Bulk: // a dead host delays every new connection; libpq before 17 accepts no less
		return "2"
	}
	return "3"
}

// libpqKeepalives end a session about 3 s after its server's host has gone silent. The defaults take two hours for a
// client that waits for a result, and 15 minutes for one with unacknowledged data.
func (c connection) libpqKeepalives() []parameter {
	if c.Bulk {
		return []parameter{{"keepalives_idle", "30"}, {"keepalives_interval", "10"}, {"keepalives_count", "3"}}
	}
	list := []parameter{{"keepalives_idle", "2"}, {"keepalives_interval", "1"}, {"keepalives_count", "3"}}
	if c.Via == api.ViaVIP && len(c.hosts) == 1 {
		return list // the new holder answers a retransmission with a reset
	}
	// This also aborts a client whose data the server does not read for 3 s, hence DSNRequest.Bulk.
	return append(list, parameter{"tcp_user_timeout", "3000"})
}
