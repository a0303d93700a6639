package manifest

import (
	"net/netip"
	"slices"
	"strings"

	"github.com/pgctl/pgctl/model"
)

const (
	fixedAddressesPath = "spec.pgctl.virtualIPs"
	maxFixedAddresses  = 16 // per service
)

// loadBalancerPaths holds the operator's field that gives each service virtual IPs.
var loadBalancerPaths = map[model.Service]string{
	model.ServicePrimary:       "spec.enableMasterLoadBalancer",
	model.ServiceReplica:       "spec.enableReplicaLoadBalancer",
	model.ServicePooler:        "spec.enableMasterPoolerLoadBalancer",
	model.ServiceReplicaPooler: "spec.enableReplicaPoolerLoadBalancer",
}

// virtualIPsSection covers the operator's load balancers, which pgctl provides as virtual IPs.
var virtualIPsSection = section{
	fields: virtualIPFields(),
	check:  (*reader).checkVirtualIPs,
	encode: encodeVirtualIPs,
	diff:   diffVirtualIPs,
}

func fixedPath(s model.Service) string { return fixedAddressesPath + "." + string(s) }

func virtualIPFields() []field {
	all := []field{{path: fixedAddressesPath, treatment: object}}
	for _, s := range model.Services {
		all = append(all,
			use(loadBalancerPaths[s], func(r *reader, p *element) {
				if enabled, _ := r.boolean(p); enabled {
					r.loadBalancers = append(r.loadBalancers, s)
				} else if s == model.ServicePrimary {
					r.cluster.Declined.VirtualIP = true
				}
			}, boolean("Allocate virtual IPs for the "+string(s)+" service")),
			use(fixedPath(s), func(r *reader, p *element) { r.fixedAddresses(p, s) },
				listOf(text(""), "Fixed virtual IPs of the "+string(s)+" service")))
	}
	return all
}

func (r *reader) fixedAddresses(p *element, service model.Service) {
	list := r.list(p)
	if len(list) > maxFixedAddresses {
		r.invalid(p, "has more than %d addresses", maxFixedAddresses)
		return
	}

	for _, c := range list {
		s, ok := r.text(c)
		if !ok {
			continue
		}
		addr, err := netip.ParseAddr(s)
		if err != nil || !addr.IsGlobalUnicast() || addr.Zone() != "" || addr.Is4In6() {
			r.problem(c, model.Errorf(model.CodeInvalid, "%q is not a unicast IP address", truncate(s)).
				WithHint("use an unused address in the hosts' subnet, without a prefix length"))
			continue
		}

		for other, addresses := range r.cluster.Spec.VirtualIPs {
			if slices.Contains(addresses, addr.String()) {
				r.invalid(c, "%s is already listed in %s", addr, fixedPath(other))
				return
			}
		}
		put(&r.cluster.Spec.VirtualIPs, service, append(r.cluster.Spec.VirtualIPs[service], addr.String()))
	}
}

func (r *reader) checkVirtualIPs() {
	spec := &r.cluster.Spec
	for _, s := range model.Services {
		fixed := spec.VirtualIPs[s]
		enabled := slices.Contains(r.loadBalancers, s)
		noPooler := (s == model.ServicePooler && !spec.Pooler.Primary) ||
			(s == model.ServiceReplicaPooler && !spec.Pooler.Replica)
		switch {
		case !enabled && len(fixed) > 0:
			r.invalid(r.at(fixedPath(s)), "requires %s: true", loadBalancerPaths[s])
		case enabled && noPooler && len(fixed) > 0:
			r.invalid(r.at(fixedPath(s)), "is set, but that pooler is not enabled")
		case enabled && noPooler:
			r.warn(r.at(loadBalancerPaths[s]), "has no effect: that pooler is not enabled")
		case enabled:
			put(&spec.VirtualIPs, s, fixed)
		}
	}
}

func encodeVirtualIPs(e *encoder, c *model.Cluster) {
	for _, s := range model.Services {
		fixed, enabled := c.Spec.VirtualIPs[s]
		e.setOptional(loadBalancerPaths[s], enabled)
		if s == model.ServicePrimary && c.Declined.VirtualIP {
			e.set(loadBalancerPaths[s], enabled)
		}
		if len(fixed) > 0 {
			e.set(fixedPath(s), fixed)
		}
	}
}

func diffVirtualIPs(d *differ, old, new *model.Cluster) {
	for _, s := range model.Services {
		from, was := old.Spec.VirtualIPs[s]
		to, is := new.Spec.VirtualIPs[s]

		effect := EffectEndpoints
		reason := ""
		switch {
		case !s.Pooled() && old.Spec.ListensOnVirtualIPs() != new.Spec.ListensOnVirtualIPs():
			effect = EffectRestart
			reason = "changing listen_addresses requires a restart"
		case s.Pooled():
			effect = EffectDisconnect
			reason = "restarts PgBouncer"
		case !is:
			effect = EffectDisconnect
			reason = "releases the addresses"
		}
		d.value(loadBalancerPaths[s], trueOrEmpty(was), trueOrEmpty(is), effect, reason)

		effect = EffectEndpoints
		if was && is {
			effect = EffectDisconnect // an address may be replaced
		}
		d.value(fixedPath(s), strings.Join(from, ", "), strings.Join(to, ", "), effect, "")
	}
}
