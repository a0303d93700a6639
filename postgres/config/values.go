package config

import (
	"cmp"
	"maps"
	"strconv"
	"strings"

	"github.com/pgctl/pgctl/model"
)

// Value returns the value of a parameter (in lower case) given the user's parameters. It returns "" if neither they
// nor pgctl's defaults set it.
func Value(parameters map[string]string, name string) string {
	for key, value := range parameters {
		if strings.EqualFold(key, name) {
			return value
		}
	}
	return defaults[name]
}

// Limit is like Value for a parameter that is a count, and returns 0 if nothing sets it. It returns false if the
// value is not a plain integer.
func Limit(parameters map[string]string, name string) (int, bool) {
	value := cmp.Or(Value(parameters, name), "0")
	n, err := strconv.ParseInt(strings.TrimSpace(value), 0, 32)
	return int(n), err == nil
}

// RaiseLimits returns the user's parameters with each of the HotStandbyLimits at least as high as on the primary,
// without which a standby stops replay. It does not modify parameters.
func (s Settings) RaiseLimits(parameters map[string]string) map[string]string {
	for _, name := range HotStandbyLimits {
		n, ok := Limit(parameters, name)
		if name == LocksLimit {
			n = cmp.Or(n, s.DefaultLocks)
		}
		if ok && n < s.PrimaryLimits[name] { // leave other syntax to PostgreSQL
			raised := map[string]string{}
			maps.Copy(raised, parameters)
			maps.DeleteFunc(raised, func(key, _ string) bool { return strings.EqualFold(key, name) })
			raised[name] = strconv.Itoa(s.PrimaryLimits[name])
			parameters = raised
		}
	}
	return parameters
}

// ChangedSettings returns the names of the settings that differ between the postgresql.conf of a and b, sorted.
func ChangedSettings(a, b Files) []string {
	return model.ChangedParameters(a.settings(), b.settings())
}

func (f Files) settings() map[string]string {
	settings := map[string]string{}
	for line := range strings.Lines(f.Conf) {
		if name, value, ok := strings.Cut(line, " = "); ok {
			settings[name] = value
		}
	}
	return settings
}

// DatabaseStrategy returns the clause that CREATE DATABASE needs on a server, with a leading space, or "" if the
// default strategy is safe there. version is its server_version.
func DatabaseStrategy(version string) string {
	if model.StaleVisibilityMaps.Affects(version) {
		return " strategy file_copy"
	}
	return ""
}
