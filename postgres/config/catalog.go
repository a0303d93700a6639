package config

import (
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/pgctl/pgctl/model"
)

// Parameter describes a PostgreSQL configuration parameter.
type Parameter struct {
	Name    string
	Context string // as in pg_settings; "postmaster" requires a restart
	Type    string // BOOLEAN, ENUM, INTEGER, REAL, STRING
	Min     string // in the parameter's base unit; empty if unbounded
	Max     string
}

// Catalog holds the parameters of one PostgreSQL version, keyed by lower-case name.
type Catalog map[string]Parameter

// ParseCatalog reads the output of postgres --describe-config. It fails if the text is empty or a line lacks fields.
func ParseCatalog(text string) (Catalog, error) {
	c := Catalog{}
	for line := range strings.Lines(text) {
		f := strings.Split(strings.TrimRight(line, "\n"), "\t")
		if len(f) < 7 || f[0] == "" {
			return nil, fmt.Errorf("describe-config: line %q has %d fields instead of 9", line, len(f))
		}
		name := strings.ToLower(f[0])
		c[name] = Parameter{Name: f[0], Context: f[1], Type: f[3], Min: f[5], Max: f[6]}
	}

	if len(c) == 0 {
		return nil, fmt.Errorf("describe-config: no settings")
	}
	return c, nil
}

// NeedsRestart reports whether changing the parameter requires a restart.
func (c Catalog) NeedsRestart(name string) bool {
	name = strings.ToLower(name)
	return c[name].Context == "postmaster" || name == "log_destination" // may toggle logging_collector
}

// Validate returns a *model.Error for each invalid user parameter, sorted by name. The catalog has no units
// or enum values; control.Handle.CheckParameters checks those.
func (c Catalog) Validate(params map[string]string) []error {
	var errs []error
	for _, name := range slices.Sorted(maps.Keys(params)) {
		if err := c.validate(strings.ToLower(name), params[name]); err != nil {
			errs = append(errs, err)
		}
	}
	return errs
}

// ValidateContexts returns a *model.Error for each known parameter that cannot be the default of a role or database,
// sorted by name.
func (c Catalog) ValidateContexts(params map[string]string) (errs []error) {
	for _, name := range slices.Sorted(maps.Keys(params)) {
		if p, known := c[strings.ToLower(name)]; known && p.Context != "user" && p.Context != "superuser" {
			errs = append(errs, invalidParameter(name, "cannot be set for one role or database").
				WithHint("set it in spec.postgresql.parameters"))
		}
	}
	return errs
}

// SplitNumbers returns, as NAME=VALUE, the numeric parameters whose validity depends on no other, and a copy of params
// in which their values are empty. PostgreSQL accepts params if it accepts each number, and the rest with any numbers.
func (c Catalog) SplitNumbers(params map[string]string) (rest map[string]string, numbers []string) {
	rest = maps.Clone(params)
	for key, value := range params {
		name := strings.ToLower(key)
		summed := slices.Contains(HotStandbyLimits, name) || (strings.HasPrefix(name, "autovacuum_") &&
			strings.Contains(name, "worker")) // the total of all processes is limited
		if kind := c[name].Type; (kind == "INTEGER" || kind == "REAL") && !summed {
			rest[key] = ""
			numbers = append(numbers, name+"="+value)
		}
	}
	return rest, numbers
}

func (c Catalog) validate(name, value string) error {
	if err := CheckValue(name, value); err != nil {
		return err
	}

	p, known := c[name]
	if !known && (strings.Contains(name, ".") || name == OutputPlugins) { // of an extension or a later minor release
		return nil
	}
	if !known {
		e := invalidParameter(name, "unrecognized configuration parameter")
		if near := c.nearest(name); near != "" {
			return e.WithHint("did you mean %s?", near)
		}
		return e
	}

	if problem := p.check(value); problem != "" {
		return invalidParameter(name, "%s", problem)
	}
	return nil
}

func invalidParameter(name, format string, args ...any) *model.Error {
	return model.Errorf(model.CodeInvalid, format, args...).At("parameters." + name)
}

// minimums leave enough connections and slots for pgctl's own use.
var minimums = map[string]int64{
	"superuser_reserved_connections": 5,
	"max_wal_senders":                10,
	"max_replication_slots":          10,
	"max_connections":                20,
}

// Forbidden reports whether pgctl rejects this user setting on every PostgreSQL version. name must be lower
// case.
func Forbidden(name, value string) bool { return CheckValue(name, value) != nil }

// CheckManaged is the part of [Catalog.Validate] that does not depend on the PostgreSQL version.
func CheckManaged(params map[string]string) (errs []error) {
	for _, name := range slices.Sorted(maps.Keys(params)) {
		if err := CheckValue(strings.ToLower(name), params[name]); err != nil {
			errs = append(errs, err)
		}
	}
	return errs
}

// CheckValue rejects guarded parameters and values that pgctl cannot operate with.
func CheckValue(name, value string) error {
	if name == "" || strings.Trim(name, "abcdefghijklmnopqrstuvwxyz0123456789_.$") != "" {
		return invalidParameter(name, "invalid parameter name %q", name)
	}
	if reason := GuardedReason(name); reason != "" {
		return invalidParameter(name, "managed by pgctl: %s", reason)
	}

	if strings.ContainsRune(value, 0) {
		return invalidParameter(name, "the value contains a zero byte")
	}
	if minimum, ok := minimums[name]; ok {
		if n, err := strconv.ParseInt(strings.TrimSpace(value), 0, 64); err != nil || n < minimum {
			return invalidParameter(name, "invalid value %q: pgctl requires an integer of at least %d", value, minimum)
		}
	}
	if name == "wal_level" && strings.EqualFold(value, "minimal") {
		return invalidParameter(name, "minimal does not support standbys").WithHint("use replica or logical")
	}
	return nil
}

// check describes how value violates the parameter's type or bounds, or returns "".
func (p Parameter) check(value string) string {
	value = strings.TrimSpace(value)
	switch p.Type {
	case "BOOLEAN":
		if !isBool(value) {
			return fmt.Sprintf("%q is not a Boolean value", value)
		}
	case "INTEGER", "REAL":
		const unitLetters = "BkMGTsmhdinu"
		n, bare := parseNumber(value)
		_, withUnit := parseNumber(strings.TrimSpace(strings.TrimRight(value, unitLetters)))
		if !bare && !withUnit {
			if strings.ContainsAny(value, "0123456789") {
				return fmt.Sprintf("%q is not a number with a unit; the units are case-sensitive: "+
					"B, kB, MB, GB, TB, us, ms, s, min, h, d", value)
			}
			return fmt.Sprintf("%q is not a number", value)
		}

		low, bounded := parseNumber(p.Min)
		high, _ := parseNumber(p.Max)
		if bare && bounded && (n < low || n > high) {
			return fmt.Sprintf("%s is outside the valid range %s to %s", value, p.Min, p.Max)
		}
	}
	return ""
}

// parseNumber parses s as PostgreSQL does, including hexadecimal and octal integers.
func parseNumber(s string) (float64, bool) {
	if n, err := strconv.ParseInt(s, 0, 64); err == nil {
		return float64(n), true
	}
	n, err := strconv.ParseFloat(s, 64)
	return n, err == nil
}

// isBool reports whether value is a PostgreSQL Boolean or an unambiguous prefix of one.
func isBool(value string) bool {
	value = strings.ToLower(value)
	if value == "0" || value == "1" || value == "on" || value == "of" {
		return true
	}
	for _, word := range []string{"true", "false", "yes", "no", "off"} {
		if value != "" && value != "o" && strings.HasPrefix(word, value) {
			return true
		}
	}
	return false
}

// nearest returns the user-settable parameter most similar to unknown, or "" if none is close.
func (c Catalog) nearest(unknown string) string {
	names := slices.DeleteFunc(slices.Sorted(maps.Keys(c)), func(name string) bool { return GuardedReason(name) != "" })
	return model.Nearest(unknown, names)
}
