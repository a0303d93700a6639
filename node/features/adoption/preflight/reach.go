package preflight

import (
	"net/netip"
	"slices"

	"github.com/pgctl/pgctl/postgres/hba"
)

// A line of pg_hba.conf admits only those who can reach the server in its way. This file keeps them the same.

// keepSocketsPrivate lets the socket itself keep others out where its directory did, since pgctl's is public.
func (j *judgement) keepSocketsPrivate() {
	if slices.ContainsFunc(j.members, func(m *member) bool { return !m.Server.PublicSocket }) {
		j.Cluster.Spec.Parameters["unix_socket_permissions"] = "0700"
	}
}

// checkListeners refuses to open a server to a network on which it did not listen, unless pg_hba.conf admits nobody
// from there. A backup that pgctl has started has had no clients yet.
func (j *judgement) checkListeners() {
	if !hba.ParseValid(j.Cluster.Spec.HBA).AdmitsRemote() {
		return
	}

	for _, m := range j.members {
		for _, address := range j.Cluster.Spec.ListensOn(m.host.Address) {
			isHere := address == m.host.Address || isWildcard(address)
			if isHere && !m.Directory.Recovered && !listensOn(m.Server.Addresses, address) {
				j.cannotKeep("%s would also listen on %s, where pg_hba.conf may admit clients that cannot connect today; "+
					"add that to listen_addresses and restart, or remove those lines", m, address)
			}
		}
	}
}

func isWildcard(address string) bool {
	return address == "*" || address == "0.0.0.0" || address == "::"
}

// listensOn reports whether the addresses of a server cover another. A loopback address leads to no network.
func listensOn(addresses []string, address string) bool {
	has := func(a string) bool { return slices.Contains(addresses, a) }
	parsed, _ := netip.ParseAddr(address) // "*" is of neither family
	return has(address) || has("*") || parsed.IsLoopback() ||
		(parsed.Is4() && has("0.0.0.0")) || (parsed.Is6() && has("::"))
}

// asWithoutTLS returns lines of pg_hba.conf that treat all clients as a server without TLS does.
func asWithoutTLS(lines []string) (kept []string) {
	for _, line := range lines {
		record, _ := hba.Split(line) // the host has checked the quotes
		if len(record) == 0 || record[0].String() == "hostssl" {
			continue
		}
		if record[0].String() == "hostnossl" {
			record[0] = hba.Field{"host"}
		}
		kept = append(kept, record.String())
	}
	return kept
}
