package session

import (
	"maps"
	"slices"
	"strings"
)

// safe has the settings that pgctl's SQL relies on. Any role may set them, in PostgreSQL 12 and later.
// synchronous_commit is not among them, since no value suits every session.
func safe() Profile {
	return Profile{settings: Settings{
		"role":        "none",       // a database may default to a less privileged role
		"search_path": "pg_catalog", // keeps the database owner from shadowing functions

		"array_nulls":                 "on",
		"bytea_output":                "hex",
		"client_encoding":             "UTF8",
		"datestyle":                   "ISO",
		"quote_all_identifiers":       "off",
		"standard_conforming_strings": "on",

		"default_transaction_isolation": "read committed",
		"default_transaction_read_only": "off",
		"exit_on_error":                 "off",
		"jit":                           "off",

		"idle_in_transaction_session_timeout": "0",
		"lock_timeout":                        "0",
		"statement_timeout":                   "0",
	}}
}

// managed is safe for a server of a version that pgctl can run.
func managed() Profile {
	return safe().With(Settings{
		"idle_session_timeout":    "0",
		"local_preload_libraries": "", // a library may be missing on this host
	})
}

// newerTimeoutsSQL disables the timeouts of PostgreSQL 14 and 17, in a server that has them.
const newerTimeoutsSQL = `select set_config(name, '0', false)
	from (values ('idle_session_timeout'), ('transaction_timeout')) v (name) where current_setting(name, true) <> '0'`

// impatient is for the sessions on which a failover depends. They wait for no standby.
//
// lock_timeout is below the second after which the agent closes a session: it could not be reopened while a catalog is
// locked.
func impatient() Profile {
	return managed().With(Settings{"synchronous_commit": "local", "statement_timeout": "5s", "lock_timeout": "500ms"})
}

// unlogged keeps the text of pgctl's statements, which can have passwords or their verifiers, out of the log and the
// statistics. Most of these need a superuser.
func unlogged() Settings {
	return Settings{
		"log_statement":                    "none",
		"log_min_error_statement":          "panic",
		"log_error_verbosity":              "terse",
		"log_min_duration_statement":       "-1",
		"log_min_duration_sample":          "-1",
		"log_transaction_sample_rate":      "0",
		"debug_print_parse":                "off",
		"debug_print_rewritten":            "off",
		"debug_print_plan":                 "off",
		"log_min_messages":                 "warning",
		"pgaudit.log":                      "none",
		"pg_stat_statements.track_utility": "off",
	}
}

// unobserved keeps a superuser's periodic queries out of the log and of the statistics of statements.
func unobserved() Settings {
	return Settings{
		"log_duration":                  "off",
		"log_disconnections":            "off",
		"log_replication_commands":      "off",
		"log_statement_stats":           "off",
		"log_parser_stats":              "off",
		"log_planner_stats":             "off",
		"log_executor_stats":            "off",
		"auto_explain.log_min_duration": "-1",
		"pg_stat_statements.track":      "none",
		"stats_fetch_consistency":       "none", // a snapshot would copy the statistics of every table
	}
}

// StatisticsMemory is the work_mem with which a query of statistics writes no temporary file. Functions such as
// pg_stat_get_activity store all their rows, with the text of each query, before any is filtered.
const StatisticsMemory = "256MB"

// InMemory is a Statement.Setup that applies StatisticsMemory.
const InMemory = "set local work_mem = '" + StatisticsMemory + "'; "

// unlimited lets pgctl rebuild and restore indexes of any size. It needs a superuser. The daemon still stops a
// statement that is about to fill the disk.
func unlimited() Settings { return Settings{"temp_file_limit": "-1"} }

// Agent is for a superuser on a local instance of the given major version. Statements time out after five seconds, and
// commits wait for no standby.
func Agent(application string, major int) Profile {
	p := impatient().With(unlogged()).With(Settings{"application_name": application, "session_preload_libraries": ""})
	p = p.With(unlimited()).With(unobserved())
	if major >= 17 {
		return p.With(Settings{"event_triggers": "off", "transaction_timeout": "0"})
	}
	return p
}

// Member is for the replication role on another instance. Timeouts and commits are those of Agent.
func Member() Profile {
	p := impatient()
	p.inherits = true
	return p
}

// Job is for a child process that works in a running instance, without timeouts. Its connection string decides on
// synchronous_commit.
func Job() Profile {
	p := managed()
	p.setup = []string{newerTimeoutsSQL}
	p.inherits = true
	p.unbounded = true
	return p
}

// Sandbox is for a job's superuser on a server that the job has started. It fires no triggers.
func Sandbox() Profile {
	return Job().With(Settings{"session_replication_role": "replica", "session_preload_libraries": ""})
}

// ObjectCopy is for a job's superuser on either side of the restore of a database or table. It can run the SQL of a
// dump and compare the result. It fires no triggers and logs no statements.
func ObjectCopy() Profile {
	p := Sandbox().With(Comparable()).With(unlogged()).With(Settings{
		"search_path":                 "pg_catalog, pg_temp", // or a user's temporary types would come first
		"check_function_bodies":       "off",
		"default_table_access_method": "heap",
		"transform_null_equals":       "off",
		"xmloption":                   "content",
	})
	p.setup = append(p.setup,
		"select set_config('client_encoding', 'SQL_ASCII', false) where getdatabaseencoding() = 'SQL_ASCII'")
	return p
}

// Inspection is for a job's superuser that reads the catalog of any database, whose names may have any encoding. It
// does not wait long for a lock.
func Inspection() Profile {
	return Sandbox().With(Settings{"client_encoding": "SQL_ASCII", "lock_timeout": "10s"})
}

// FileCopy is for a job that reads a data directory through SQL. File names may have any encoding.
func FileCopy() Profile {
	return Job().InWALSender().With(Settings{"client_encoding": "SQL_ASCII", "enable_memoize": "off"})
}

// WALCopy is like Physical, for a job that streams WAL.
func WALCopy() Profile {
	return Profile{settings: Settings{"replication": "true"}, inherits: true, unbounded: true}
}

// Physical is for the commands of physical replication. The session has no database and runs no SQL.
func Physical(application string) Profile {
	return Profile{settings: Settings{"replication": "true", "application_name": application}}
}

// Identify is like Physical, for a superuser's IDENTIFY_SYSTEM, which is not logged.
func Identify(application string) Profile { return Physical(application).With(unobserved()) }

// Pooler is for a login through PgBouncer, which refuses most settings in a startup message. It has none.
func Pooler() Profile { return Profile{} }

// Outside is for any role on a server that pgctl need not manage, of version 12 or later. Statements time out after a
// minute, and the server decides on synchronous_commit.
func Outside(application string) Profile {
	p := safe().With(Settings{"application_name": application, "statement_timeout": "60s"})
	p.setup = []string{newerTimeoutsSQL}
	return p
}

// Query is for a person's statement, which may ask for any parameter. So it sets as few as it can, and no timeout.
func Query() Profile {
	return Profile{settings: Settings{
		"application_name": "pgctl-query",
		"client_encoding":  "UTF8",
		"search_path":      "pg_catalog, public", // where extensions such as pg_stat_statements are
	}}
}

// Migration is like Outside, for either side of a logical copy. It has no timeouts, and commits wait for standbys. For
// a superuser, it fires no triggers and logs no statements.
func Migration(application string) Profile {
	p := Outside(application).With(Comparable()).With(Settings{
		"search_path":        "pg_catalog, pg_temp", // or a user's temporary types would come first
		"statement_timeout":  "0",
		"synchronous_commit": "on",
		"xmloption":          "content",
	})

	privileged := unlogged()
	maps.Copy(privileged, unlimited())
	privileged["session_replication_role"] = "replica"
	privileged["pg_stat_statements.track"] = "none"
	p.setup = append(p.setup, setIfPermittedSQL(privileged))
	return p
}

// Comparison is like Outside, for a command that reads whole databases. It only waits half a minute for a lock.
func Comparison(application string) Profile {
	p := Outside(application).With(Comparable()).With(Settings{
		"constraint_exclusion":          "off", // or the planner evaluates the constraints that a table has inherited
		"default_transaction_read_only": "on",
		"lock_timeout":                  "30s",
		"statement_timeout":             "0",
	})
	p.unbounded = true
	return p
}

// Unchanged is for reading the settings that the other profiles override. It lacks the safe ones, so its SQL must not
// depend on any, least of all on the search path.
func Unchanged(application string) Profile {
	return Profile{settings: Settings{"application_name": application, "client_encoding": "UTF8", "role": "none"}}
}

// ExactText returns the settings that make the text of a value exact, and the same on any two servers.
func ExactText() Settings {
	return Settings{"datestyle": "ISO", "intervalstyle": "postgres", "extra_float_digits": "3"}
}

// Regional returns the names of the settings on which the rows of a materialized view commonly depend.
func Regional() []string {
	return []string{"timezone", "default_text_search_config", "lc_monetary", "lc_numeric", "lc_time"}
}

// Comparable returns the settings with which any two servers print the same rows and names in the same way.
func Comparable() Settings {
	settings := ExactText()
	settings["timezone"] = "UTC0"
	settings["lc_monetary"] = "C"
	settings["quote_all_identifiers"] = "on" // each version has its own keywords
	settings["row_security"] = "off"         // a policy is then an error instead of a filter
	return settings
}

// setIfPermittedSQL returns a statement that applies those settings that the server has and the role may change.
func setIfPermittedSQL(settings Settings) string {
	var rows []string
	for _, name := range slices.Sorted(maps.Keys(settings)) {
		rows = append(rows, "("+Literal(name)+", "+Literal(settings[name])+")")
	}
	return `select set_config(name, value, false)
		from pg_settings join (values ` + strings.Join(rows, ", ") + `) v (name, value) using (name)
		where context = 'user' or current_setting('is_superuser')::bool`
}

// Values for PGOPTIONS, or for options in a connection string. PostgreSQL's programs choose their own search path and
// formats.
const (
	// ToolOptions override the defaults of a database that would make such a program fail. They need a superuser.
	ToolOptions = "-c role=none -c default_transaction_read_only=off -c statement_timeout=0 -c idle_session_timeout=0" +
		" -c temp_file_limit=-1"
	// DumpOptions also keep a superuser's session from loading libraries.
	DumpOptions = ToolOptions + " -c session_preload_libraries= -c local_preload_libraries="
)
