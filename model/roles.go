package model

import (
	"maps"
	"slices"
)

// PreparedDatabase is a database that comes with schemas, extensions and a set of roles.
type PreparedDatabase struct {
	DefaultUsers bool                      `json:"defaultUsers,omitempty"` // the database's RoleSet has users
	Extensions   map[string]string         `json:"extensions,omitempty"`   // extension → schema
	Schemas      map[string]PreparedSchema `json:"schemas,omitempty"`
}

// PreparedSchema is a schema of a PreparedDatabase.
type PreparedSchema struct {
	DefaultRoles bool `json:"defaultRoles,omitempty"` // the schema has a RoleSet of its own
	DefaultUsers bool `json:"defaultUsers,omitempty"` // that set has users
}

// UserSuffix turns the name of a group of a RoleSet into that of the group's login role.
const UserSuffix = "_user"

// RoleSet names the roles of a prepared database or schema: three groups, and optionally a login role in each.
type RoleSet struct {
	Prefix string // DATABASE or DATABASE_SCHEMA
	Schema string // empty for the set of the database
	Users  bool
}

// Owner returns the group that owns the database or schema.
func (s RoleSet) Owner() string { return s.Prefix + "_owner" }

// Reader returns the group that can read what the owners create.
func (s RoleSet) Reader() string { return s.Prefix + "_reader" }

// Writer returns the group that can also change rows.
func (s RoleSet) Writer() string { return s.Prefix + "_writer" }

// WithUser returns a group of the set, followed by its login role if there is one.
func (s RoleSet) WithUser(group string) []string {
	if s.Users {
		return []string{group, group + UserSuffix}
	}
	return []string{group}
}

// Roles returns all roles of the set with their flags.
func (s RoleSet) Roles() map[string][]string {
	roles := map[string][]string{}
	for _, group := range []string{s.Owner(), s.Reader(), s.Writer()} {
		roles[group] = []string{"NOLOGIN"}
		if s.Users {
			roles[group+UserSuffix] = nil
		}
	}
	return roles
}

// RoleSets returns the set of the database called name, followed by those of its schemas in the order of their names.
func (d PreparedDatabase) RoleSets(name string) []RoleSet {
	sets := []RoleSet{{Prefix: name, Users: d.DefaultUsers}}
	for _, schema := range slices.Sorted(maps.Keys(d.Schemas)) {
		if s := d.Schemas[schema]; s.DefaultRoles {
			sets = append(sets, RoleSet{Prefix: name + "_" + schema, Schema: schema, Users: s.DefaultUsers})
		}
	}
	return sets
}

// Roles returns the flags of all roles that the spec declares. Those of prepared databases take precedence over Users.
func (s *ClusterSpec) Roles() map[string][]string {
	roles := map[string][]string{}
	maps.Copy(roles, s.Users)
	for name, database := range s.PreparedDatabases {
		for _, set := range database.RoleSets(name) {
			maps.Copy(roles, set.Roles())
		}
	}
	return roles
}

// RolesWithPasswords returns the sorted names of the declared roles that get a password: all of Users, and the login
// roles of prepared databases.
func (s *ClusterSpec) RolesWithPasswords() []string {
	roles := s.Roles()
	maps.DeleteFunc(roles, func(name string, flags []string) bool {
		_, listed := s.Users[name]
		return !listed && len(flags) > 0
	})
	return slices.Sorted(maps.Keys(roles))
}

// ApplicationRoles returns those of RolesWithPasswords whose passwords the team's operators may read and rotate.
func (s *ClusterSpec) ApplicationRoles() []string {
	return slices.DeleteFunc(s.RolesWithPasswords(), func(role string) bool {
		return role == defaultSuperuser || role == StandbyRole
	})
}

// AllDatabases returns the owners of all databases that the spec declares. An owner in Databases takes precedence over
// that of a prepared database.
func (s *ClusterSpec) AllDatabases() map[string]string {
	owners := map[string]string{}
	for name := range s.PreparedDatabases {
		owners[name] = RoleSet{Prefix: name}.Owner()
	}
	maps.Copy(owners, s.Databases)
	return owners
}

// Slot is a permanent replication slot. The zero value is a physical slot.
type Slot struct {
	Database string `json:"database,omitempty"` // of a logical slot
	Plugin   string `json:"plugin,omitempty"`   // output plugin of a logical slot
}

// Logical reports whether s is a logical slot.
func (s Slot) Logical() bool { return s.Database != "" }

// Team is what the teams API last reported about a team.
type Team struct {
	ID      string   `json:"id"`
	Members []string `json:"members,omitempty"` // sorted; from the last valid response
	Problem string   `json:"problem,omitempty"` // of the last request
}

// PostgresTeam gives further people access to the clusters of teams. Each map is keyed by the ID of the team that owns
// the clusters.
type PostgresTeam struct {
	Name                     string              `json:"name"`
	AdditionalTeams          map[string][]string `json:"additionalTeams,omitempty"`
	AdditionalSuperuserTeams map[string][]string `json:"additionalSuperuserTeams,omitempty"`
	AdditionalMembers        map[string][]string `json:"additionalMembers,omitempty"`
}
