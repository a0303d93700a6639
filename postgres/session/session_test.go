package session_test

import (
	"testing"

	"github.com/jackc/pgx/v5"

	"github.com/pgctl/pgctl/postgres/pgtest"
	"github.com/pgctl/pgctl/postgres/session"
)

// hostile has defaults that the owner of a database can set.
var hostile = session.Settings{
	"array_nulls":                         "off",
	"bytea_output":                        "escape",
	"client_encoding":                     "LATIN1",
	"datestyle":                           "German, DMY",
	"default_transaction_isolation":       "serializable",
	"default_transaction_read_only":       "on",
	"exit_on_error":                       "on",
	"idle_in_transaction_session_timeout": "1h",
	"idle_session_timeout":                "1h",
	"lock_timeout":                        "1h",
	"quote_all_identifiers":               "on",
	"role":                                "plain",
	"search_path":                         "public",
	"statement_timeout":                   "1h",
}

func open(t *testing.T, dsn string, profile session.Profile) *pgx.Conn {
	t.Helper()
	config, err := pgx.ParseConfig(dsn)
	if err != nil {
		t.Fatal(err)
	}
	conn, err := session.Open(t.Context(), config, profile)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = conn.Close(t.Context()) })
	return conn
}

func value(t *testing.T, conn *pgx.Conn, sql string) string {
	t.Helper()
	results, err := conn.PgConn().Exec(t.Context(), sql).ReadAll()
	if err != nil {
		t.Fatalf("%s: %v", sql, err)
	}
	return string(results[0].Rows[0][0])
}

func TestProfilesOverrideDefaults(t *testing.T) {
	for _, version := range pgtest.Versions(t) {
		t.Run(version.Version, func(t *testing.T) {
			t.Parallel()
			s := pgtest.Start(t, pgtest.Options{Version: version, Settings: []string{"synchronous_commit=remote_apply"}})
			script := "create role plain login replication;"
			for name, setting := range hostile {
				script += "alter database postgres set " + name + " = " + session.Literal(setting) + ";"
			}
			s.SQL(script)

			for name, c := range map[string]struct {
				profile               session.Profile
				user, commit, timeout string
			}{
				"Agent":     {session.Agent("test", version.Major), "postgres", "local", "5s"},
				"Member":    {session.Member(), "plain", "local", "5s"},
				"Job":       {session.Job(), "postgres", "remote_write", "0"},
				"Sandbox":   {session.Sandbox(), "postgres", "remote_write", "0"},
				"FileCopy":  {session.FileCopy(), "plain", "remote_write", "0"},
				"Outside":   {session.Outside("test"), "plain", "remote_apply", "1min"},
				"Migration": {session.Migration("test"), "plain", "on", "0"},
				"Pooler":    {session.Pooler(), "plain", "remote_apply", "1h"},
			} {
				conn := open(t, s.DSN()+" keepalives_idle=2 options='-c synchronous_commit=remote_write' user="+c.user, c.profile)
				commit := value(t, conn, "show synchronous_commit")
				timeout := value(t, conn, "show statement_timeout")
				if commit != c.commit || timeout != c.timeout {
					t.Errorf("%s has synchronous_commit %s and statement_timeout %s", name, commit, timeout)
				}
				for parameter, bad := range hostile {
					if name == "Migration" && session.Comparable()[parameter] == bad {
						continue
					}
					if got := value(t, conn, "show "+parameter); (got == bad) != (name == "Pooler") {
						t.Errorf("%s has %s = %s", name, parameter, got)
					}
				}
			}
		})
	}
}

func TestQuoting(t *testing.T) {
	s := pgtest.Start(t, pgtest.Options{})
	modes := []string{"on"}
	if s.Version.Major < 19 { // which has only conforming strings
		modes = append(modes, "off")
	}

	for _, mode := range modes {
		conn := open(t, s.DSN(), session.Job().With(session.Settings{"standard_conforming_strings": mode}))
		for _, text := range []string{"Größe", `it's`, `\`, `\'; --`, `a"."b`, "$1\n"} {
			if got := value(t, conn, "select "+session.Literal(text)); got != text {
				t.Errorf("the literal %q arrives as %q", text, got)
			}
			sql := "select json_object_keys(to_json(t)) from (select 1 as " + session.Quote(text) + ") t"
			if got := value(t, conn, sql); got != text {
				t.Errorf("the identifier %q arrives as %q", text, got)
			}
		}
	}
}
