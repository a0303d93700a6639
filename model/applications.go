package model

import (
	"maps"
	"slices"
)

// The manifest fields of ClusterSpec.DatabaseOptions and ClusterSpec.RoleOptions.
const (
	DatabaseOptionsField = "spec.pgctl.databases"
	RoleOptionsField     = "spec.pgctl.roles"
)

// DatabaseOptions is what applications need in a database.
type DatabaseOptions struct {
	Extensions map[string]string         `json:"extensions,omitempty"` // extension → schema
	Schemas    []string                  `json:"schemas,omitempty"`    // created for the database's owner; sorted
	Settings   map[string]string         `json:"settings,omitempty"`   // defaults of its sessions
	Access     map[string]DatabaseAccess `json:"access,omitempty"`     // by role
}

// RoleOptions is what a role has besides its flags.
type RoleOptions struct {
	MemberOf        []string          `json:"memberOf,omitempty"`        // sorted
	ConnectionLimit int               `json:"connectionLimit,omitempty"` // 0 leaves it alone
	Settings        map[string]string `json:"settings,omitempty"`        // defaults of its sessions
}

// DatabaseAccess is what a role may do with the tables of a database.
type DatabaseAccess string

// Values of DatabaseAccess.
const (
	ReadAccess  DatabaseAccess = "read"
	WriteAccess DatabaseAccess = "write" // also insert, update and delete rows
)

// Group returns the role that holds the privileges of this access to a database. No manifest can declare such a name.
func (a DatabaseAccess) Group(database string) string { return database + ":" + string(a) }

// Levels returns the kinds of access that need a group, the weaker first. Writers are also in the group of readers.
func (o DatabaseOptions) Levels() []DatabaseAccess {
	switch given := slices.Collect(maps.Values(o.Access)); {
	case slices.Contains(given, WriteAccess):
		return []DatabaseAccess{ReadAccess, WriteAccess}
	case len(given) > 0:
		return []DatabaseAccess{ReadAccess}
	}
	return nil
}

// SessionDefaults returns the settings of all databases and roles, by the path of their field in the manifest.
func (s *ClusterSpec) SessionDefaults() map[string]map[string]string {
	all := map[string]map[string]string{}
	for name, options := range s.DatabaseOptions {
		all[DatabaseOptionsField+"."+name+".settings"] = options.Settings
	}
	for name, options := range s.RoleOptions {
		all[RoleOptionsField+"."+name+".settings"] = options.Settings
	}

	maps.DeleteFunc(all, func(_ string, settings map[string]string) bool { return len(settings) == 0 })
	return all
}

// DatabasesOf returns the sorted names of the databases that the spec gives to a role or to one of its groups.
func (s *ClusterSpec) DatabasesOf(role string) (databases []string) {
	roles := s.withGroups(role)
	for name, owner := range s.AllDatabases() {
		given := append(slices.Collect(maps.Keys(s.DatabaseOptions[name].Access)), owner)
		if prepared, isPrepared := s.PreparedDatabases[name]; isPrepared {
			for _, set := range prepared.RoleSets(name) {
				given = slices.AppendSeq(given, maps.Keys(set.Roles()))
			}
		}

		if slices.ContainsFunc(given, func(role string) bool { return roles[role] }) {
			databases = append(databases, name)
		}
	}

	slices.Sort(databases)
	return databases
}

// withGroups returns a role, and those that RoleOptions makes it a direct or indirect member of.
func (s *ClusterSpec) withGroups(role string) map[string]bool {
	found := map[string]bool{}
	for queue := []string{role}; len(queue) > 0; queue = queue[1:] {
		if next := queue[0]; !found[next] {
			found[next] = true
			queue = append(queue, s.RoleOptions[next].MemberOf...)
		}
	}
	return found
}

// LogsInAs reports whether name is role, or a login that a password rotation has added for it.
func LogsInAs(name, role string) bool {
	login, rotated := ParseLogin(role + "/" + name[min(len(role), len(name)):])
	return name == role || (rotated && login.Name() == name)
}
