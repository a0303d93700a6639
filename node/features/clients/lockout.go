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

// access is the part of a cluster that decides who may connect.
type access struct {
	deleted, stopped      bool
	pooler, replicaPooler bool
	hba, sourceRanges     []string
	noLogin               []string // roles
}

func accessOf(c *model.Cluster) access {
	a := access{
		deleted:       c.Deleted != nil,
		stopped:       c.Spec.Instances == 0,
		pooler:        c.Spec.Pooler.Primary,
		replicaPooler: c.Spec.Pooler.Replica,
		hba:           c.Spec.HBA,
		sourceRanges:  c.Spec.SourceRanges,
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
		!slices.Equal(a.hba, next.hba) || !includes(next.sourceRanges, a.sourceRanges) || !includes(a.noLogin, next.noLogin)
}

func includes(all, some []string) bool {
	return !slices.ContainsFunc(some, func(s string) bool { return !slices.Contains(all, s) })
}

// lockouts returns one warning for each reason why after refuses clients that before admits. members are the addresses
// of the cluster's hosts.
func lockouts(before, after access, members []string, clients []api.Client) (warnings []string) {
	old := before.gate(members)
	next := after.gate(members)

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

// A gate is an access with its rules parsed.
type gate struct {
	access
	postgres, pgbouncer hba.Rules
}

func (a access) gate(members []string) gate {
	// The parser of manifests has refused what these would.
	postgres, _ := config.Settings{Members: members, SourceRanges: a.sourceRanges, HBA: a.hba}.Admission()
	pgbouncer, _ := config.Settings{Members: members, SourceRanges: a.sourceRanges}.Admission()
	return gate{a, postgres, pgbouncer}
}

// refusal returns why a client cannot connect, as api.LockoutWarning takes it, or "".
func (g gate) refusal(c api.Client) string {
	const outsideRanges = "because allowedSourceRanges lacks their address"
	attempt := hba.Attempt{Role: c.Role, Database: c.Database, Address: parseAddress(c.Address), TLS: c.TLS}
	switch {
	case g.deleted:
		return "because the cluster is removed"
	case g.stopped:
		return "because the cluster is stopped"
	case c.Route == api.RoutePooler && !g.pooler, c.Route == api.RouteReplicaPooler && !g.replicaPooler:
		return "because their pooler is removed"
	case slices.ContainsFunc(g.noLogin, func(role string) bool { return logsInAs(c.Role, role) }):
		return "because their role becomes NOLOGIN"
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
	case len(g.hba) == 0:
		return outsideRanges
	case c.Route.Pooled():
		return "because pg_hba refuses their pooler"
	}
	return "because pg_hba refuses them"
}

// logsInAs reports whether name is role, or a login that a password rotation has added for it.
func logsInAs(name, role string) bool {
	login, rotated := model.ParseLogin(role + "/" + name[min(len(role), len(name)):])
	return name == role || (rotated && login.Name() == name)
}

// parseAddress returns the zero value for api.LocalAddress.
func parseAddress(text string) netip.Addr {
	address, _ := netip.ParseAddr(text)
	return address.WithZone("").Unmap()
}
