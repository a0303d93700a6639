package dsn

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/model"
)

// builtIn names both the database and the superuser that every cluster has.
const builtIn = "postgres"

// Resolve fills in a missing database and user where the spec leaves only one choice. Otherwise it fails with
// model.CodeInvalid and model.ErrOpenChoice, and lists the choices. The superuser postgres is never refused.
func Resolve(target api.Target, spec *model.ClusterSpec) (api.Target, error) {
	if target.Database == "" {
		switch choices := DatabaseChoices(target.User, spec); {
		case len(choices) == 1:
			target.Database = choices[0]
		case len(choices) == 0, target.User == builtIn:
			target.Database = builtIn
		default:
			return target, openChoice("database", choices)
		}
	}

	if target.User == "" {
		choices := userChoices(target.Database, spec)
		if len(choices) > 1 {
			return target, openChoice("user", choices)
		}
		target.User = choices[0]
	}
	return target, nil
}

// DatabaseChoices returns the databases that the spec gives to a user or, if there are none, all that it declares.
func DatabaseChoices(user string, spec *model.ClusterSpec) []string {
	if own := spec.DatabasesOf(user); len(own) > 0 {
		return own
	}
	return slices.Sorted(maps.Keys(spec.AllDatabases()))
}

// userChoices returns at least one role.
func userChoices(database string, spec *model.ClusterSpec) []string {
	logins := spec.RolesWithPasswords()
	logins = slices.DeleteFunc(logins, func(role string) bool { return slices.Contains(spec.Users[role], "NOLOGIN") })
	if _, isPrepared := spec.PreparedDatabases[database]; isPrepared {
		owner := model.RoleSet{Prefix: database}.Owner() // a group, even if spec.users lists it
		logins = slices.DeleteFunc(logins, func(role string) bool { return role == owner })
	}

	owner, isDeclared := spec.AllDatabases()[database]
	for _, login := range []string{owner, owner + model.UserSuffix} {
		if isDeclared && slices.Contains(logins, login) {
			return []string{login}
		}
	}
	if isDeclared || len(logins) == 0 {
		return []string{builtIn}
	}
	return logins
}

func openChoice(field string, choices []string) error {
	const listed = 20
	list := strings.Join(choices[:min(len(choices), listed)], ", ")
	if len(choices) > listed {
		list += fmt.Sprintf(" and %d more", len(choices)-listed)
	}
	return model.Errorf(model.CodeInvalid, "choose one of %s", list).At(field).WithReasons(model.ErrOpenChoice).
		WithHint("name it with --%s", field)
}

// Doubts returns a warning for each name in a request that may be mistyped, or may not be the one that is meant.
func Doubts(requested api.Target, spec *model.ClusterSpec) (warnings []string) {
	databases := slices.Sorted(maps.Keys(spec.AllDatabases()))
	if requested.Database == "" && requested.User == builtIn && len(DatabaseChoices(builtIn, spec)) > 1 {
		warnings = append(warnings, "this is the database postgres; the manifest has "+strings.Join(databases, ", "))
	}

	doubt := func(kind, name string, declared []string) {
		if name == "" || name == builtIn || len(declared) == 0 || slices.Contains(declared, name) {
			return
		}
		warning := fmt.Sprintf("the manifest does not declare the %s %q", kind, name)
		if near := model.Nearest(name, declared); near != "" {
			warning += "; did you mean " + near + "?"
		}
		warnings = append(warnings, warning)
	}
	doubt("database", requested.Database, databases)
	doubt("role", requested.User, slices.Sorted(maps.Keys(spec.Roles())))
	return warnings
}

// ChangedDefaults returns a warning for each request without a database that has an answer under old, and another or
// none under new.
func ChangedDefaults(cluster string, old, new *model.ClusterSpec) (warnings []string) {
	const maxWarnings = 5

	kept := new.Roles()
	for _, user := range append([]string{""}, old.RolesWithPasswords()...) {
		before, err := Resolve(api.Target{User: user}, old)
		if _, isKept := kept[user]; err != nil || (user != "" && !isKept) || len(warnings) == maxWarnings {
			continue
		}

		command := "pgctl dsn " + cluster
		if user != "" {
			command += " --user " + user
		}
		switch after, err := Resolve(api.Target{User: user}, new); {
		case err != nil:
			warnings = append(warnings, fmt.Sprintf("%s will ask for a choice; for today's string, use pgctl dsn %s "+
				"--user %s --database %s", command, cluster, before.User, before.Database))
		case after != before:
			warnings = append(warnings, fmt.Sprintf("%s will name %s on %s instead of %s on %s",
				command, after.User, after.Database, before.User, before.Database))
		}
	}
	return warnings
}
