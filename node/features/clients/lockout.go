package clients

import (
	"maps"
	"net/netip"
	"slices"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/postgres/config"
	"github.com/pgctl/pgctl/postgres/hba"
)

// causeUncertain is the cause for a client about which only PostgreSQL can decide.
const causeUncertain = "unless the groups, host names or patterns in pg_hba admit them"

const causeNoLogin = "because their role becomes NOLOGIN"

// access is the part of a cluster that decides who may connect.
type access struct {
	deleted, stopped      bool
	pooler, replicaPooler bool
	hba, sourceRanges     []string
	noLogin               []string // roles
	newPasswords          []string // roles; only in a plan
	spec                  model.ClusterSpec
}

func accessOf(c *model.Cluster) access {
	a := access{
		deleted:       c.Deleted != nil,
		stopped:       c.Spec.Instances == 0,
		pooler:        c.Spec.Pooler.Primary,
		replicaPooler: c.Spec.Pooler.Replica,
		hba:           c.Spec.HBA,
		sourceRanges:  c.Spec.SourceRanges,
		spec:          c.Spec,
	}
	for role, flags := range c.Spec.Roles() {
		if slices.Contains(flags, "NOLOGIN") {
			a.noLogin = append(a.noLogin, role)
		}
	}
	return a
}

// mayNarrow reports whether next could refuse a client that a admits.
func (a access) mayNarrow(next access) bool {
	if a.deleted || a.stopped {
		return false
	}
	return next.deleted || next.stopped || (a.pooler && !next.pooler) || (a.replicaPooler && !next.replicaPooler) ||
		!slices.Equal(a.spec.AddedHBA, next.spec.AddedHBA) ||
		!slices.Equal(a.hba, next.hba) || !includes(next.sourceRanges, a.sourceRanges) ||
		!includes(a.noLogin, next.noLogin) || len(next.newPasswords) > 0 || len(a.withdrawnBy(next)) > 0 ||
		len(a.loweredBy(next)) > 0 || len(a.removedBy(next)) > 0
}

// removedBy returns the roles that can log in under a, and become NOLOGIN because next does not declare them.
func (a access) removedBy(next access) []string {
	return slices.DeleteFunc(a.spec.RolesRemovedBy(&next.spec), func(role string) bool {
		return slices.Contains(a.noLogin, role)
	})
}

func logsInAsAny(c api.Client, roles []string) bool {
	return slices.ContainsFunc(roles, func(role string) bool { return model.LogsInAs(c.Role, role) })
}

// A grant is the declared access of a role to a database, or its membership in a group.
type grant struct{ role, database, group string }

func (g grant) isUsedBy(c api.Client) bool {
	return model.LogsInAs(c.Role, g.role) && (g.group != "" || g.database == c.Database)
}

func (g grant) cause() string {
	if g.group != "" {
		return "because their role leaves " + g.group
	}
	return "because the access of their role is taken back"
}

// loweredBy returns the connection limits of next that are new or lower, by role.
func (a access) loweredBy(next access) map[string]int {
	lowered := map[string]int{}
	for role, options := range next.spec.RoleOptions {
		before := a.spec.RoleOptions[role].ConnectionLimit
		if limit := options.ConnectionLimit; limit > 0 && (before == 0 || limit < before) {
			lowered[role] = limit
		}
	}
	return lowered
}

// exceedingRoles returns the roles that have more direct sessions on the primary than limits allows.
func exceedingRoles(limits map[string]int, clients []api.Client) (roles []string) {
	sessions := map[string]int{}
	for _, c := range clients {
		if c.Route == api.RoutePrimary {
			sessions[c.Role] += c.Sessions
		}
	}

	for role, limit := range limits {
		if sessions[role] > limit {
			roles = append(roles, role)
		}
	}
	return roles
}

// withdrawnBy returns the grants of a for which next has nothing in their place.
func (a access) withdrawnBy(next access) (withdrawn []grant) {
	for database, options := range a.spec.DatabaseOptions {
		for role := range options.Access {
			isKept := next.spec.DatabaseOptions[database].Access[role] != ""
			if !isKept && !slices.Contains(next.spec.DatabasesOf(role), database) {
				withdrawn = append(withdrawn, grant{role: role, database: database})
			}
		}
	}

	for _, role := range slices.Sorted(maps.Keys(a.spec.RoleOptions)) {
		for _, group := range a.spec.RoleOptions[role].MemberOf {
			if !slices.Contains(next.spec.RoleOptions[role].MemberOf, group) {
				withdrawn = append(withdrawn, grant{role: role, group: group})
			}
		}
	}
	return withdrawn
}

func includes(all, some []string) bool {
	return !slices.ContainsFunc(some, func(s string) bool { return !slices.Contains(all, s) })
}

// lockouts returns one warning for each reason why after refuses clients that before admits. members are the addresses
// of the cluster's hosts.
func lockouts(before, after access, members []string, clients []api.Client) (warnings []string) {
	old := before.gate(members)
	next := after.gate(members)
	next.noLogin = slices.Concat(after.noLogin, before.removedBy(after))
	next.withdrawn = before.withdrawnBy(after)
	next.exceeding = exceedingRoles(before.loweredBy(after), clients)

	affected := map[string][]api.Client{} // by cause
	for _, c := range clients {
		was := old.refusal(c)
		cause := next.refusal(c)
		if cause != "" && cause != was && (was == "" || was == causeUncertain) {
			affected[cause] = append(affected[cause], c)
		}
	}

	for _, cause := range slices.Sorted(maps.Keys(affected)) {
		warnings = append(warnings, api.LockoutWarning(cause, affected[cause]))
	}
	return warnings
}

// holdBack returns an error if the removal of roles would lock out one of clients, or if those are unknown because of
// failure. Nobody confirms the plans of git and Kubernetes, which try again until the clients are forgotten.
func holdBack(removed []string, clients []api.Client, failure error) error {
	const hint = "if you mean that, first apply a manifest that declares the role as [NOLOGIN], or this one with " +
		"pgctl apply --keep-source"
	affected := slices.DeleteFunc(slices.Clone(clients), func(c api.Client) bool { return !logsInAsAny(c, removed) })
	switch {
	case len(removed) > 0 && failure != nil:
		return model.Errorf(model.CodeUnavailable,
			"the removal of a role is held back, since its recent clients are unknown: %w", failure)
	case len(affected) > 0:
		return model.Errorf(model.CodeRefused, "the removal of a role is held back: %s",
			api.LockoutWarning(causeNoLogin, affected)).WithHint(hint)
	}
	return nil
}

// A gate is an access with its rules parsed.
type gate struct {
	access
	postgres, pgbouncer hba.Rules
	withdrawn           []grant
	exceeding           []string // roles with more sessions than their limit
}

func (a access) gate(members []string) gate {
	// The parser of manifests has refused what these would.
	settings := config.Settings{Members: members, SourceRanges: a.sourceRanges, HBA: a.hba, AddedHBA: a.spec.AddedHBA}
	postgres, _ := settings.Admission()
	pgbouncer, _ := config.Settings{Members: members, SourceRanges: a.sourceRanges}.Admission()
	return gate{access: a, postgres: postgres, pgbouncer: pgbouncer}
}

// refusal returns why a client cannot connect, as api.LockoutWarning takes it, or "".
func (g gate) refusal(c api.Client) string {
	const outsideRanges = "because allowedSourceRanges lacks their address"
	attempt := hba.Attempt{Role: c.Role, Database: c.Database, Address: parseAddress(c.Address), TLS: c.TLS}
	withdrawn := slices.IndexFunc(g.withdrawn, func(w grant) bool { return w.isUsedBy(c) })
	switch {
	case g.deleted:
		return "because the cluster is removed"
	case g.stopped:
		return "because the cluster is stopped"
	case c.Route == api.RoutePooler && !g.pooler, c.Route == api.RouteReplicaPooler && !g.replicaPooler:
		return "because their pooler is removed"
	case logsInAsAny(c, g.noLogin):
		return causeNoLogin
	case slices.Contains(g.newPasswords, c.Role):
		return "because their role gets a new password"
	case withdrawn >= 0:
		return g.withdrawn[withdrawn].cause()
	case slices.Contains(g.exceeding, c.Role):
		return "because their role has more sessions than its new connection limit"
	case c.Route.Pooled() && g.pgbouncer.Admits(attempt) == hba.No:
		return outsideRanges
	case c.Route.Pooled() && c.PoolerAddress == "":
		return ""
	case c.Route.Pooled():
		attempt.Address = parseAddress(c.PoolerAddress)
	}

	encrypted := attempt
	encrypted.TLS = true
	switch admitted := g.postgres.Admits(attempt); {
	case admitted == hba.Yes:
		return ""
	case admitted == hba.Maybe:
		return causeUncertain
	case g.postgres.Admits(encrypted) == hba.Yes:
		return "because they do not use TLS"
	case len(g.hba)+len(g.spec.AddedHBA) == 0:
		return outsideRanges
	case c.Route.Pooled():
		return "because pg_hba refuses their pooler"
	}
	return "because pg_hba refuses them"
}

// parseAddress returns the zero value for api.LocalAddress.
func parseAddress(text string) netip.Addr {
	address, _ := netip.ParseAddr(text)
	return address.WithZone("").Unmap()
}
