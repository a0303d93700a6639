package preflight

import (
	"slices"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/system/netif"
)

// furtherAddresses returns the addresses of a host that look like virtual IPs, and on which a server listens: those
// that have no subnet of their own. The kernel lists the first address of a subnet before those that were added.
func furtherAddresses(ofHost []netif.Address, listens []string) (further []string) {
	for n, a := range ofHost {
		address := a.Prefix.Addr()
		wildcard := "::"
		if address.Is4() {
			wildcard = "0.0.0.0"
		}
		isListed := func(l string) bool { return l == "*" || l == wildcard || l == address.String() }
		hasIt := func(earlier netif.Address) bool { return earlier.Link == a.Link && earlier.Prefix.Contains(address) }

		isAdded := a.Prefix.IsSingleIP() || slices.ContainsFunc(ofHost[:n], hasIt)
		if isAdded && !a.Ours && slices.ContainsFunc(listens, isListed) {
			further = append(further, address.String())
		}
	}
	return further
}

// settleFurtherAddresses names the further addresses of the primary that nothing known moves. If the manifest declares
// an address as a virtual IP, and Patroni's callbacks can put it back after a failure, pgctl takes it over.
func (j *judgement) settleFurtherAddresses() {
	primary := j.primary()
	owner := &j.Plan.Owner.Members[0]
	for _, address := range primary.FurtherAddresses {
		isDeclared := slices.Contains(j.Cluster.Spec.VirtualIPs[model.ServicePrimary], address)
		switch {
		case address == primary.host.Address || slices.Contains(owner.VirtualIPs, address):
		case !isDeclared:
			j.warn("%s also listens on %s, which will stay on %s after a switchover unless another program moves it; "+
				"if clients use it, adopt with a manifest that declares it as the primary's virtual IP",
				primary, address, primary.host.Name)
		case primary.Patroni != nil && primary.Patroni.hasCallbacks():
			owner.VirtualIPs = append(owner.VirtualIPs, address)
		default:
			j.warn("pgctl takes the virtual IP %s only after you have removed it from %s", address, primary.host.Name)
		}
	}
}
