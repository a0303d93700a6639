package instance

import (
	"maps"
	"slices"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/postgres/roles"
)

// withLogins adds the roles that password rotation has created for the roles in spec; see [model.Login]. They have no
// attributes of their own. Their sessions switch to the original role, which therefore owns what they create.
func withLogins(spec roles.Spec) roles.Spec {
	stored := spec.Passwords
	spec.Passwords = maps.Clone(stored)
	for key, password := range stored {
		login, ok := model.ParseLogin(key)
		if !ok {
			continue
		}
		name := login.Name()
		flags, declared := spec.Users[login.Role]
		if _, taken := spec.Users[name]; taken || !declared {
			continue
		}

		// A retired login keeps the rest, for the sessions that it still has.
		spec.Users[name] = []string{"NOLOGIN"}
		if password != "" && !slices.Contains(flags, "NOLOGIN") {
			spec.Users[name] = nil
			spec.Passwords[name] = password
		}
		spec.MemberOf[name] = []string{login.Role}

		// The settings and the limit of the original role apply only to sessions that log in as it.
		spec.Settings[name] = map[string]string{"role": login.Role}
		maps.Copy(spec.Settings[name], spec.Settings[login.Role])
		if limit, isLimited := spec.ConnectionLimits[login.Role]; isLimited {
			spec.ConnectionLimits[name] = limit
		}
	}
	return spec
}
