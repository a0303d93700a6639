// Package outcome judges a change of owner from outside. It records how a server looks to its clients and tools,
// compares two such records, and tries whether the server does its work.
package outcome

import (
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/pgctl/pgctl/internal/redact"
	"github.com/pgctl/pgctl/postgres/config"
)

// An Appearance is how a server looks from outside. It may hold secrets.
type Appearance struct {
	Settings map[string]string // from its files and its command line, by lower-case name
	Defaults map[string]string // what each parameter is unless it is in Settings
	Traits   map[string]string // all else, by subject; lists are sorted and separated by commas
	// Passwords has a digest for each role, by name.
	Passwords map[string]string
}

// The subjects of Appearance.Traits. See also HealthCheck, VirtualIP and Role.
const (
	Listeners    = "listen_addresses" // those of its TCP sockets
	APIListeners = "addresses of the health checks"
	SocketAccess = "who can reach a Unix socket"
	Certificate  = "certificate"
	HBA          = "pg_hba.conf" // the rules for clients, without their options
	Ident        = "pg_ident.conf"
	Slots        = "replication slots" // of a primary, except those of its members
	Extensions   = "extensions in the database postgres"
	Tablespaces  = "tablespaces"
)

// The values of some traits.
const (
	Passes = "passes" // of a HealthCheck
	Fails  = "fails"

	EveryUser = "every OS user" // of SocketAccess
	SomeUsers = "not every OS user"

	Present = "present" // of a VirtualIP
	Absent  = "absent"
)

// HealthChecks are the paths of Patroni's API that load balancers and monitoring commonly ask for.
var HealthChecks = []string{
	"primary", "replica", "read-only", "sync", "async", "quorum", "read-only-sync", "metrics", "config",
}

// HealthCheck returns the subject for one of HealthChecks.
func HealthCheck(path string) string { return "health check /" + path }

// VirtualIP returns the subject for whether the server's host has an address.
func VirtualIP(address string) string { return "address " + address }

// Role returns the subject for the attributes of a role. Its value lists NOINHERIT, and the others that are on.
func Role(name string) string { return "attributes of role " + name }

// NewPassword returns the Difference of a role that has got another password.
func NewPassword(role string) Difference {
	return Difference{"password of role " + role, "(the present one)", "(a new one)"}
}

// Answer returns the value of a HealthCheck.
func Answer(passes bool) string {
	if passes {
		return Passes
	}
	return Fails
}

// List returns the value of a trait that is a set.
func List(items []string) string {
	return strings.Join(slices.Compact(slices.Sorted(slices.Values(items))), ",")
}

// Setting returns the value of a parameter, and whether the server has that parameter.
func (a *Appearance) Setting(name string) (value string, known bool) {
	if value, isSet := a.Settings[name]; isSet {
		return value, true
	}
	value, known = a.Defaults[name]
	return value, known
}

// WithoutRole returns what a change of primary does not alter. That excludes the parameters and the health checks.
func (a *Appearance) WithoutRole() Appearance {
	traits := maps.Clone(a.Traits)
	for _, path := range HealthChecks {
		delete(traits, HealthCheck(path))
	}
	return Appearance{Traits: traits, Passwords: a.Passwords}
}

// A Difference has the two values of a parameter or another subject, without secrets.
type Difference struct{ Subject, Before, After string }

// Compare returns the differences, sorted by subject. It ignores the traits and roles that only one side has.
func Compare(before, after Appearance) []Difference {
	all := compareSettings(before, after)
	for subject, was := range before.Traits {
		if is, known := after.Traits[subject]; known && is != was {
			all = append(all, Difference{subject, was, is})
		}
	}
	for role, was := range before.Passwords {
		if is, known := after.Passwords[role]; known && is != was {
			all = append(all, NewPassword(role))
		}
	}

	slices.SortFunc(all, func(a, b Difference) int { return strings.Compare(a.Subject, b.Subject) })
	return all
}

// indirectSettings only say where something is. What they lead to is a trait, or is tried by Trial.Try.
var indirectSettings = []string{
	"data_directory", "config_file", "hba_file", "ident_file", "ssl_cert_file", "ssl_key_file", "ssl_ca_file",
	"ssl_crl_file", "primary_conninfo", "primary_slot_name", "listen_addresses", "archive_command",
}

func isCompared(setting string) bool {
	return !slices.Contains(indirectSettings, setting) && !strings.HasPrefix(setting, "pgctl.") &&
		!strings.HasPrefix(setting, "recovery_target")
}

// compareSettings leaves out what neither side sets. PostgreSQL derives some of that from other parameters.
func compareSettings(before, after Appearance) (all []Difference) {
	set := map[string]string{}
	maps.Copy(set, before.Settings)
	maps.Copy(set, after.Settings)

	for name := range set {
		was, _ := before.Setting(name)
		is, _ := after.Setting(name)
		if isCompared(name) && !isSameValue(was, is) {
			all = append(all, Difference{name, showValue(name, was), showValue(name, is)})
		}
	}
	return all
}

func isSameValue(a, b string) bool {
	if duration, isDuration := parseDuration(a); isDuration {
		other, _ := parseDuration(b)
		return duration == other
	}
	return strings.EqualFold(a, b) || (config.IsOn(a) && config.IsOn(b)) || (config.IsOff(a) && config.IsOff(b))
}

// parseDuration reads a positive value with a unit of time up to hours.
func parseDuration(value string) (time.Duration, bool) {
	duration, err := time.ParseDuration(strings.Replace(value, "min", "m", 1))
	return duration, err == nil && duration > 0
}

func showValue(name, value string) string {
	switch {
	case name == "password_encryption": // only sounds secret
		return value
	case strings.HasSuffix(name, "_command"):
		value = redact.Command(value)
	}
	return redact.Parameter(name, value)
}
