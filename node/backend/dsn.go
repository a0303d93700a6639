package backend

import (
	"cmp"
	"net/http"
	"slices"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/api/dsn"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/secrets"
	"github.com/pgctl/pgctl/node/server"
	"github.com/pgctl/pgctl/pamoauth"
	"github.com/pgctl/pgctl/raftstore/fsm"
)

func (h *handlers) getDSN(w http.ResponseWriter, r *http.Request) error {
	request, err := api.ParseDSNRequest(r.URL.Query())
	if err != nil {
		return err
	}
	view, c, err := server.ReadCluster(r)
	if err != nil {
		return err
	}
	if c.Deleted != nil {
		return model.Errorf(model.CodeRefused, "cluster %s is deleted", c.Name).
			WithHint("run pgctl cluster undelete %s", c.Name)
	}

	user := request.User
	request.User, _ = resolveUser(view.State, c.Name, user) // a login has the databases and rules of its role
	doubts := dsn.Doubts(request.Target, &c.Spec)
	request.Target, err = dsn.Resolve(request.Target, &c.Spec)
	if err != nil {
		return err
	}
	addresses, err := h.serviceAddresses(view.State, c, request)
	if err != nil {
		return err
	}
	addresses.SCRAM = loginOf(view.State, c, request.Target).UsesSCRAM()

	newest := secrets.CurrentLogin(view.State, c, request.User)
	request.User = cmp.Or(user, request.User)
	if newest != "" && newest != request.User {
		doubts = append(doubts, "a rotation has added the login "+newest+"; the role's secret has its password, "+
			"and not that of "+request.User)
	}
	out, err := dsn.Build(addresses, request)
	if err != nil {
		return err
	}

	if !out.ChannelBinding && request.RootCert == "" && !request.NoVerify {
		ca := h.clientCA(r.Context(), view.State, c, addresses, out.Via)
		request.RootCert = c.Name + "-ca.pem"
		request.IssuerOnly = ca.IssuerOnly
		out, err = dsn.Build(addresses, request)
		if err != nil {
			return err
		}
		out.CA = ca
	}

	out.Meta = view.Meta
	out.Warnings = slices.Concat(doubts, out.Warnings, dsn.ProofWarnings(request, out))
	return server.WriteJSON(w, out.Meta, out)
}

// loginOf describes how a role logs in. The passwords of a standby cluster are those of its source.
func loginOf(state *fsm.State, c *model.Cluster, target api.Target) dsn.Login {
	_, stored := state.Secret(model.BaseName(c.Name), target.User)
	return dsn.Login{
		Target:   target,
		HBA:      c.Spec.HBA,
		AddedHBA: c.Spec.AddedHBA,
		Tokens:   pamoauth.ConfigFrom(state.SettingValue).Enabled(),
		Managed:  stored && (!c.Spec.Standby.Enabled() || state.HasSourcePassword(c, target.User)),
	}
}

// serviceAddresses returns all addresses of the service that request selects.
func (h *handlers) serviceAddresses(
	state *fsm.State, c *model.Cluster, request api.DSNRequest,
) (dsn.Addresses, error) {
	e := h.findEndpoints(state, c, request.Target)
	out := instanceAddresses(state, c, request.Replica, h.Live.Instances(c.Name))
	if request.Stable {
		out = stableAddresses(state, c, request.Replica)
	}

	name := e.PrimaryDNSName
	vips := e.PrimaryVIPs
	pooler := e.Pooler
	field := "enableConnectionPooler"
	if request.Replica {
		name = e.ReplicaDNSName
		vips = e.ReplicaVIPs
		pooler = e.ReplicaPooler
		field = "enableReplicaConnectionPooler"
	}

	if request.Pooler {
		if pooler == nil {
			return out, model.Errorf(model.CodeRefused, "cluster %s has no such pooler", c.Name).At("pooler").
				WithHint("set spec.%s to true", field)
		}
		name = pooler.DNSName
		vips = pooler.VirtualIPs
		out = dsn.Addresses{TransactionPooling: pooler.Mode == model.PoolTransaction}
		for _, p := range pooler.Endpoints {
			out.Hosts = append(out.Hosts, p.Address)
			out.Port = p.Port
		}
	}

	if !request.Pooler && request.Via != api.ViaVIP &&
		slices.ContainsFunc(h.Live.Instances(c.Name), api.LiveStatus.AwaitsVirtualIPs) {
		vips = nil
	}
	if request.Via != api.ViaVIP && isStranded(state, c, vips) {
		vips = nil
	}
	out.Name = name
	for _, v := range vips {
		if canBeHeld(state, c, v.Address) {
			out.VIPs = append(out.VIPs, v.Address)
		}
	}
	return out, nil
}

// isStranded reports whether no host holds a virtual IP of a service, and the primary's host could hold none.
func isStranded(state *fsm.State, c *model.Cluster, vips []api.VIPEndpoint) bool {
	primary, _ := state.Primary(c.Name)
	host, _ := state.Host(primary.Host)
	return !slices.ContainsFunc(vips, func(v api.VIPEndpoint) bool {
		return v.Host != "" || fitsSubnets(c, v.Address, host.Subnets)
	})
}

// canBeHeld reports whether a host of the cluster may be in the subnet of one of its virtual IPs. A cluster keeps the
// address when its hosts move to another network.
func canBeHeld(state *fsm.State, c *model.Cluster, address string) bool {
	var subnets []string
	for i := range state.Instances(c.Name) {
		host, _ := state.Host(i.Host)
		subnets = append(subnets, host.Subnets...)
	}
	return fitsSubnets(c, address, subnets)
}

// fitsSubnets reports whether a virtual IP of c belongs to one of subnets, or those are unknown.
func fitsSubnets(c *model.Cluster, address string, subnets []string) bool {
	return len(subnets) == 0 || slices.ContainsFunc(c.Status.VirtualIPs, func(v model.VirtualIP) bool {
		return v.Address == address && slices.Contains(subnets, v.Subnet)
	})
}

// instanceAddresses lists the hosts of a cluster's instances, whether or not they are up. For writers, the primary
// comes first. For readers it comes last, and standbys that lag, are unfit or have noLoadBalance are omitted.
func instanceAddresses(state *fsm.State, c *model.Cluster, replica bool, live []api.LiveStatus) dsn.Addresses {
	leadership, ok := state.Leadership(c.Name)
	unfit := api.UnfitToRead(c, leadership.Primary, slices.Collect(state.Instances(c.Name)), live)
	var primary, standbys []string
	for i := range state.Instances(c.Name) {
		lags := func(l api.LiveStatus) bool { return l.Incarnation == i.Incarnation && l.Lagging }
		takesReaders := !c.Spec.Tags[i.Name].NoLoadBalance && !slices.ContainsFunc(live, lags) && !unfit[i.Incarnation]
		switch host, placed := state.Host(i.Host); {
		case !ok || !placed || i.Desired != model.DesiredRunning:
		case i.Incarnation == leadership.Primary:
			primary = append(primary, host.Address)
		case !replica || takesReaders:
			standbys = append(standbys, host.Address)
		}
	}

	if replica {
		return dsn.Addresses{Hosts: slices.Concat(standbys, primary), Port: c.Status.Port}
	}
	return dsn.Addresses{Hosts: slices.Concat(primary, standbys), Port: c.Status.Port}
}

// stableAddresses is like instanceAddresses, but depends only on the manifest and on where the instances are placed.
func stableAddresses(state *fsm.State, c *model.Cluster, replica bool) dsn.Addresses {
	var all, forReaders []string
	for i := range state.Instances(c.Name) {
		host, placed := state.Host(i.Host)
		if !placed || i.Desired != model.DesiredRunning {
			continue
		}
		all = append(all, host.Address)
		if !c.Spec.Tags[i.Name].NoLoadBalance {
			forReaders = append(forReaders, host.Address)
		}
	}

	if replica && len(forReaders) > 0 {
		all = forReaders
	}
	return dsn.Addresses{Hosts: all, Port: c.Status.Port}
}
