package pooler

import (
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/pgctl/pgctl/internal/lazyregexp"
	"github.com/pgctl/pgctl/model"
)

// A rule limits the values of a parameter.
type rule struct {
	accepts     func(value string) bool
	description string // completes "must be"
}

func between(low, high int, unit string) rule {
	accepts := func(value string) bool {
		n, _ := strconv.Atoi(value)
		return strconv.Itoa(n) == value && n >= low && n <= high // PgBouncer reads a leading zero as octal
	}
	return rule{accepts, fmt.Sprintf("a whole number of %s from %d to %d", unit, low, high)}
}

func oneOf(values ...string) rule {
	accepts := func(value string) bool { return slices.Contains(values, value) }
	return rule{accepts, "one of " + strings.Join(values, ", ")}
}

var (
	seconds     = between(0, 30*24*3600, "seconds")
	connections = between(0, 100_000, "connections")
	zeroOrOne   = oneOf("0", "1")
	nameList    = lazyregexp.New(`^[\w.]{1,63}(, ?[\w.]{1,63}){0,14}$`)
)

// settable has the parameters that a manifest may set; a reload applies each. PgBouncer does not start with an unknown
// name or a bad value, and cannot check a file without running it, so nothing else may reach its configuration.
var settable = map[string]rule{
	"max_client_conn":         between(10, 50_000, "connections"), // its unit may open 65,536 files
	"default_pool_size":       between(1, 100_000, "connections"),
	"min_pool_size":           connections,
	"reserve_pool_size":       connections,
	"max_user_connections":    connections,
	"max_prepared_statements": between(1, 10_000, "statements"), // connection strings rely on them

	"client_idle_timeout":      seconds,
	"client_login_timeout":     seconds,
	"idle_transaction_timeout": seconds,
	"query_timeout":            seconds,
	"query_wait_timeout":       seconds,
	"reserve_pool_timeout":     seconds,
	"server_check_delay":       seconds,
	"server_idle_timeout":      seconds,
	"server_lifetime":          seconds,

	"tcp_keepcnt":      between(1, 127, "probes"), // the limits of Linux
	"tcp_keepidle":     between(1, 32767, "seconds"),
	"tcp_keepintvl":    between(1, 32767, "seconds"),
	"tcp_user_timeout": between(1000, 3_600_000, "milliseconds"),

	"application_name_add_host": zeroOrOne,
	"log_connections":           zeroOrOne,
	"log_disconnections":        zeroOrOne,
	"log_pooler_errors":         zeroOrOne,
	"log_stats":                 zeroOrOne,
	"server_reset_query_always": zeroOrOne,
	"server_round_robin":        zeroOrOne,

	"client_tls_protocols":      oneOf("secure", "tlsv1.3"),
	"ignore_startup_parameters": {nameList.MatchString, "up to 15 names, separated by commas"},
	"server_reset_query":        oneOf("DISCARD ALL", "DEALLOCATE ALL", "RESET ALL"), // it runs as every role
}

// managed has the prefixes of parameters that pgctl's control of the process and of logins depends on.
var managed = []string{
	"admin_users", "auth_", "client_tls_", "conffile", "listen_", "logfile", "pidfile", "resolv_conf",
	"server_connect_timeout", "server_fast_close", "server_login_retry", "server_tls_", "so_reuseport", "stats_users",
	"syslog", "unix_socket_", "user",
}

// CheckParameter returns model.CodeInvalid unless a manifest may give a parameter of PgBouncer this value. The message
// does not repeat the name.
func CheckParameter(name, value string) *model.Error {
	r, known := settable[name]
	isManaged := model.Errorf(model.CodeInvalid, "is managed by pgctl")
	switch {
	case known && r.accepts(value):
		return nil
	case known:
		return model.Errorf(model.CodeInvalid, "must be %s, not %.40q", r.description, value)
	case name == "pool_mode":
		return isManaged.WithHint("set spec.connectionPooler.mode")
	case name == "max_db_connections":
		return isManaged.WithHint("set spec.connectionPooler.maxDBConnections")
	case slices.ContainsFunc(managed, func(prefix string) bool { return strings.HasPrefix(name, prefix) }):
		return isManaged.WithHint("remove it")
	}
	return model.Errorf(model.CodeInvalid, "is not a parameter of PgBouncer that a manifest may set").
		WithHint("see pgctl explain guides/pooler").Suggest(name, slices.Sorted(maps.Keys(settable)))
}

// parameters returns pgctl's defaults for the settable parameters, overridden by the valid ones of the spec.
func (c Config) parameters() map[string]string {
	all := map[string]string{
		"max_client_conn":         "10000",
		"default_pool_size":       strconv.Itoa(c.PoolSize()),
		"max_prepared_statements": "200",
		"tcp_keepidle":            "10",
		"tcp_keepintvl":           "5",
		"tcp_keepcnt":             "3",
		"log_connections":         "0",
		"log_disconnections":      "0",
		"log_stats":               "0",
	}
	for name, value := range c.Spec.Parameters {
		if CheckParameter(name, value) == nil { // a newer pgctl may have stored others
			all[name] = value
		}
	}

	// pgjdbc before 42.7 sends extra_float_digits at startup.
	all["ignore_startup_parameters"] = strings.TrimSuffix("extra_float_digits,"+all["ignore_startup_parameters"], ",")
	return all
}
