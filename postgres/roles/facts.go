package roles

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/pgctl/pgctl/postgres/session"
)

// A fact is one thing about a role or database that can be set and taken back. Its value is a string, which is empty
// while it is not set.
type fact struct {
	Kind     factKind `json:"kind"`
	Role     string   `json:"role,omitempty"`
	Database string   `json:"database,omitempty"` // instead of Role
	Name     string   `json:"name,omitempty"`     // of the group or the parameter
}

type factKind string

const (
	membershipFact factKind = "membership" // isMember or isAdmin
	settingFact    factKind = "setting"    // the argument of SET
	limitFact      factKind = "limit"      // a number of connections
	groupFact      factKind = "group"      // exists, for the group of a model.DatabaseAccess
)

const (
	isMember = "member"
	isAdmin  = "admin"
	exists   = "exists"
)

// An assignment gives a fact a value.
type assignment struct {
	fact
	value string
}

func membershipOf(role, group string, admin bool) assignment {
	a := assignment{fact{Kind: membershipFact, Role: role, Name: group}, isMember}
	if admin {
		a.value = isAdmin
	}
	return a
}

// settingsOf returns the settings of a role, or of a database if role is empty.
func settingsOf(role, database string, parameters map[string]string) (all []assignment) {
	for _, parameter := range sortedKeys(parameters) {
		name := strings.ToLower(parameter)
		all = append(all, assignment{fact{settingFact, role, database, name}, parameterValue(name, parameters[parameter])})
	}
	return all
}

// listParameters take a list of identifiers. PostgreSQL would quote a single string as one element.
var listParameters = []string{"search_path", "temp_tablespaces", "session_preload_libraries", "local_preload_libraries"}

// parameterValue returns value as an argument of SET.
func parameterValue(parameter, value string) string {
	if !slices.Contains(listParameters, parameter) {
		return session.Literal(value)
	}
	items := strings.Split(value, ",")
	for i, item := range items {
		items[i] = session.Literal(strings.Trim(item, `" `))
	}
	return strings.Join(items, ", ")
}

// assignments returns all that s wants, in the order in which to make it so.
func (s Spec) assignments() (all []assignment) {
	for _, group := range s.groups {
		all = append(all, assignment{fact{Kind: groupFact, Role: group}, exists})
	}

	for _, role := range sortedKeys(s.MemberOf) {
		for _, group := range s.MemberOf[role] {
			if !slices.Contains(s.AdminOf[role], group) {
				all = append(all, membershipOf(role, group, false))
			}
		}
	}
	for _, role := range sortedKeys(s.AdminOf) {
		for _, group := range s.AdminOf[role] {
			all = append(all, membershipOf(role, group, true))
		}
	}

	for _, role := range sortedKeys(s.ConnectionLimits) {
		all = append(all, assignment{fact{Kind: limitFact, Role: role}, strconv.Itoa(s.ConnectionLimits[role])})
	}
	for _, role := range sortedKeys(s.Settings) {
		all = append(all, settingsOf(role, "", s.Settings[role])...)
	}
	for _, database := range sortedKeys(s.databaseSettings) {
		all = append(all, settingsOf("", database, s.databaseSettings[database])...)
	}
	return all
}

func (a assignment) holdsFor(current string) bool {
	return current == a.value || (current == isAdmin && a.value == isMember)
}

func (f fact) subject() string {
	if f.Database != "" {
		return "database " + f.Database
	}
	return "role " + f.Role
}

// valueOf returns the value that a fact had when the catalogs were read.
func (c *catalog) valueOf(f fact) string {
	settings := c.databases[f.Database].Settings
	r := cmp.Or(c.roles[f.Role], &role{})
	if f.Database == "" {
		settings = r.settings
	}

	switch value, isSet := settings[f.Name]; {
	case f.Kind == settingFact && isSet:
		return parameterValue(f.Name, value)
	case f.Kind == limitFact && r.limit != nil:
		return strconv.Itoa(*r.limit)
	case f.Kind == groupFact && c.roles[f.Role] != nil:
		return exists
	case f.Kind == membershipFact:
		return r.membershipIn(f.Name)
	}
	return ""
}

func (r *role) membershipIn(group string) (value string) {
	for _, m := range r.memberships {
		if m.Group == group && m.Admin {
			return isAdmin
		} else if m.Group == group {
			value = isMember
		}
	}
	return value
}

// assign makes an assignment hold, unless its role or database does not exist.
func (e *editor) assign(ctx context.Context, a assignment) {
	_, hasDatabase := e.databases[a.Database]
	lacksGroup := a.value == isAdmin && e.roles[a.Name] == nil
	if (e.roles[a.Role] == nil && !hasDatabase) || lacksGroup || a.holdsFor(e.valueOf(a.fact)) {
		return
	}
	e.set(ctx, a)
}

// set reports whether it has given a fact its value. It must not be a groupFact.
func (e *editor) set(ctx context.Context, a assignment) bool {
	sql, change := e.statementFor(a)
	if !e.exec(ctx, a.subject(), sql) {
		return false
	}

	if a.Database != "" {
		e.changed("%s: %s", a.subject(), change)
		return true
	}
	if r := e.roles[a.Role]; a.Kind == membershipFact {
		r.memberships = slices.DeleteFunc(r.memberships, func(m membership) bool { return m.Group == a.Name })
		if a.value != "" {
			r.memberships = append(r.memberships, membership{Group: a.Name, Admin: a.value == isAdmin})
		}
	}
	e.roleChanged(a.Role, change)
	return true
}

// statementFor also returns a description, which lacks the value of a setting: that may be secret.
func (e *editor) statementFor(a assignment) (sql, change string) {
	alter := "alter role " + session.Quote(a.Role)
	if a.Database != "" {
		alter = "alter database " + session.Quote(a.Database)
	}

	switch {
	case a.Kind == membershipFact:
		return e.membershipStatement(a)
	case a.Kind == limitFact:
		limit := cmp.Or(a.value, "-1")
		return alter + " connection limit " + limit, "connection limit " + limit
	case a.value == "":
		return alter + " reset " + session.Quote(a.Name), a.Name + " reset"
	}
	return alter + " set " + session.Quote(a.Name) + " to " + a.value, a.Name + " set"
}

// membershipStatement names the bootstrap superuser as the grantor. PostgreSQL 15 would record pgctl's role, and later
// versions reject that in a dump. From 16 on, the grants of others are thus left alone.
func (e *editor) membershipStatement(a assignment) (sql, change string) {
	format := "grant %s to %s granted by %s"
	change = "member of " + a.Name
	switch {
	case a.value == "":
		format = "revoke %s from %s granted by %s cascade"
		change = "no longer a member of " + a.Name
	case a.value == isAdmin:
		format = "grant %s to %s with admin option granted by %s"
	case e.valueOf(a.fact) == isAdmin:
		format = "revoke admin option for %s from %s granted by %s cascade"
		change = "no longer an admin of " + a.Name
	}
	return fmt.Sprintf(format, session.Quote(a.Name), session.Quote(a.Role), session.Quote(e.bootstrap)), change
}
