// Package roles creates and updates the roles and databases in a cluster's spec, and pgctl's own roles.
// Its operations are idempotent and never drop anything.
package roles

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5"
	"github.com/pgctl/pgctl/node/model"
	"github.com/pgctl/pgctl/provision/postgres/config"
)

// Spec lists the desired roles and databases.
type Spec struct {
	Users     map[string][]string // role → flags: SUPERUSER, CREATEDB, NOLOGIN …
	Passwords map[string]string   // role → password; if absent, the password is left unchanged
	Databases map[string]string   // database → owner
}

// flagColumns maps the role attributes allowed in a manifest to their pg_authid columns.
var flagColumns = map[string]string{
	"SUPERUSER": "rolsuper", "CREATEDB": "rolcreatedb", "CREATEROLE": "rolcreaterole", "INHERIT": "rolinherit",
	"LOGIN": "rolcanlogin", "REPLICATION": "rolreplication", "BYPASSRLS": "rolbypassrls",
}

// parseFlags returns the desired value of every role attribute. Only LOGIN and INHERIT default to true.
func parseFlags(user string, words []string) (map[string]bool, error) {
	field := "users." + user
	reserved := []string{config.AgentRole, config.RescueRole, config.ReplicationRole, ""}
	if slices.Contains(reserved, user) || strings.HasPrefix(user, "pg_") {
		return nil, model.Errorf(model.CodeInvalid, "role name %q is reserved", user).At(field)
	}
	wanted := map[string]bool{}
	for flag := range flagColumns {
		wanted[flag] = flag == "LOGIN" || flag == "INHERIT"
	}
	for _, word := range words {
		word = strings.ToUpper(word)
		flag := word
		if flagColumns[flag] == "" {
			flag = strings.TrimPrefix(word, "NO")
		}
		if flagColumns[flag] == "" {
			return nil, model.Errorf(model.CodeInvalid, "unknown role flag %q", word).At(field).
				WithHint("valid flags, optionally prefixed with NO: %s",
					strings.Join(slices.Sorted(maps.Keys(flagColumns)), ", "))
		}
		wanted[flag] = flag == word
	}
	return wanted, nil
}

// Apply creates or alters roles and databases to match s. It returns a description of each change made, even
// if it fails partway. conn must come from control.Instance.Connect to database postgres on an open primary.
func Apply(ctx context.Context, conn *pgx.Conn, s Spec) (applied []string, err error) {
	for _, user := range slices.Sorted(maps.Keys(s.Users)) {
		done, err := applyRole(ctx, conn, user, s.Users[user], s.Passwords[user])
		applied = append(applied, done...)
		if err != nil {
			return applied, fmt.Errorf("role %s: %w", user, err)
		}
	}
	for _, database := range slices.Sorted(maps.Keys(s.Databases)) {
		done, err := applyDatabase(ctx, conn, database, s.Databases[database])
		applied = append(applied, done...)
		if err != nil {
			return applied, fmt.Errorf("database %s: %w", database, err)
		}
	}
	return applied, nil
}

// role is a row of pg_authid.
type role struct {
	flags    map[string]bool // by flag
	verifier string
}

func findRole(ctx context.Context, conn *pgx.Conn, name string) (role, bool, error) {
	r := role{flags: map[string]bool{}}
	columns, names := []string{"coalesce(rolpassword, '')"}, slices.Sorted(maps.Keys(flagColumns))
	values := make([]bool, len(names))
	targets := []any{&r.verifier}
	for n, flag := range names {
		columns = append(columns, flagColumns[flag])
		targets = append(targets, &values[n])
	}
	err := conn.QueryRow(ctx, "select "+strings.Join(columns, ", ")+" from pg_authid where rolname = $1", name).
		Scan(targets...)
	if errors.Is(err, pgx.ErrNoRows) {
		return r, false, nil
	}
	for n, flag := range names {
		r.flags[flag] = values[n]
	}
	return r, err == nil, err
}

func applyRole(ctx context.Context, conn *pgx.Conn, name string, words []string, password string) ([]string, error) {
	wanted, err := parseFlags(name, words)
	if err != nil {
		return nil, err
	}
	current, found, err := findRole(ctx, conn, name)
	if err != nil {
		return nil, err
	}
	var applied []string
	var changes []string
	for _, flag := range slices.Sorted(maps.Keys(wanted)) {
		if !found || current.flags[flag] != wanted[flag] {
			changes = append(changes, map[bool]string{true: flag, false: "NO" + flag}[wanted[flag]])
		}
	}
	if found && len(changes) > 0 {
		applied = append(applied, fmt.Sprintf("role %s: %s", name, strings.Join(changes, " ")))
	}
	if password != "" && !matches(current.verifier, password) {
		v, err := verifier(password)
		if err != nil {
			return nil, err
		}
		changes = append(changes, "PASSWORD '"+v+"'") // a verifier needs no escaping
		applied = append(applied, "role "+name+": password set")
	}
	verb := "alter"
	if !found {
		verb, applied = "create", []string{"role " + name + " created"}
	}
	if len(changes) == 0 {
		return nil, nil
	}
	_, err = conn.Exec(ctx, verb+" role "+quote(name)+" "+strings.Join(changes, " "))
	if err != nil {
		return nil, err
	}
	return applied, nil
}

func applyDatabase(ctx context.Context, conn *pgx.Conn, name, owner string) ([]string, error) {
	var current string
	err := conn.QueryRow(ctx, `select pg_get_userbyid(datdba) from pg_database where datname = $1`, name).Scan(&current)
	switch {
	case errors.Is(err, pgx.ErrNoRows):
		_, err = conn.Exec(ctx, "create database "+quote(name)+" owner "+quote(owner))
		return changeIfOK(err, "database %s created, owner %s", name, owner)
	case err != nil || current == owner:
		return nil, err
	}
	_, err = conn.Exec(ctx, "alter database "+quote(name)+" owner to "+quote(owner))
	return changeIfOK(err, "database %s: owner %s instead of %s", name, owner, current)
}

func changeIfOK(err error, format string, args ...any) ([]string, error) {
	if err != nil {
		return nil, err
	}
	return []string{fmt.Sprintf(format, args...)}, nil
}

func quote(name string) string { return pgx.Identifier{name}.Sanitize() }
