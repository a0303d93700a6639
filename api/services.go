package api

import (
	"slices"

	"github.com/pgctl/pgctl/model"
)

// VIPEndpoint is an address that moves between the hosts of one subnet.
type VIPEndpoint struct {
	Address string `json:"address"`
	Port    int    `json:"port"`
	// Host is the host to which the address is assigned. It is empty while no host in the subnet provides the
	// service, for example because the primary is in another data center.
	Host string `json:"host,omitempty"`
}

// PoolerEndpoints lists the PgBouncer processes in front of the primary or the standbys. Clients can use any.
type PoolerEndpoints struct {
	Mode       model.PoolMode `json:"mode"`
	Endpoints  []Endpoint     `json:"endpoints"` // Instance names the instance on the same host
	VirtualIPs []VIPEndpoint  `json:"virtualIPs,omitempty"`
	DNSName    string         `json:"dnsName,omitempty"` // set under the same condition as Endpoints.PrimaryDNSName
}

// Services lists the virtual IPs and poolers of a cluster. In each list of virtual IPs, the assigned ones come first.
type Services struct {
	PrimaryVIPs   []VIPEndpoint    `json:"primaryVIPs,omitempty"`
	ReplicaVIPs   []VIPEndpoint    `json:"replicaVIPs,omitempty"`
	Pooler        *PoolerEndpoints `json:"pooler,omitempty"`
	ReplicaPooler *PoolerEndpoints `json:"replicaPooler,omitempty"`
}

// ServicesOf returns the virtual IPs and poolers of c. primary is Leadership.Primary, and host looks up a host by
// name.
func ServicesOf(
	c *model.Cluster, instances []model.Instance, primary model.Incarnation, host func(string) (model.Host, bool),
) Services {
	var primaryHost model.Host
	for _, i := range instances {
		if i.Incarnation == primary && i.Desired == model.DesiredRunning {
			primaryHost, _ = host(i.Host)
		}
	}

	pooler := func(service model.Service) *PoolerEndpoints {
		port := c.PortOf(service)
		if port == 0 {
			return nil
		}

		p := &PoolerEndpoints{
			Mode:       c.Spec.Pooler.Mode,
			Endpoints:  []Endpoint{},
			VirtualIPs: virtualIPs(c, service, primaryHost),
		}
		for _, i := range c.PoolerNeighbors(instances) {
			if h, ok := host(i.Host); ok {
				p.Endpoints = append(p.Endpoints,
					Endpoint{Instance: i.Name, Host: h.Name, DataCenter: h.DataCenter, Address: h.Address, Port: port})
			}
		}
		return p
	}

	return Services{
		PrimaryVIPs:   virtualIPs(c, model.ServicePrimary, primaryHost),
		ReplicaVIPs:   virtualIPs(c, model.ServiceReplica, primaryHost),
		Pooler:        pooler(model.ServicePooler),
		ReplicaPooler: pooler(model.ServiceReplicaPooler),
	}
}

// AwaitsVirtualIPs reports whether PostgreSQL does not listen on its cluster's virtual IPs before its next restart,
// which may wait for a maintenance window.
func (l LiveStatus) AwaitsVirtualIPs() bool {
	return slices.Contains(l.PendingRestart, "listen_addresses")
}

func virtualIPs(c *model.Cluster, service model.Service, primaryHost model.Host) []VIPEndpoint {
	var assigned, unassigned []VIPEndpoint
	for _, v := range c.Status.VirtualIPs {
		if v.Service != service {
			continue
		}
		if service == model.ServicePrimary && slices.Contains(primaryHost.Subnets, v.Subnet) {
			v.Host = primaryHost.Name
		}

		vip := VIPEndpoint{Address: v.Address, Port: c.PortOf(service), Host: v.Host}
		if vip.Host != "" {
			assigned = append(assigned, vip)
		} else {
			unassigned = append(unassigned, vip)
		}
	}
	return append(assigned, unassigned...)
}

// VirtualIPPoolRequest is the body of POST /v1/vip-pools.
type VirtualIPPoolRequest struct {
	Name  string `json:"name"`
	Range string `json:"range"` // FIRST-LAST, a CIDR block or one address
}

// VirtualIPPoolDetail is a pool with its current use.
type VirtualIPPoolDetail struct {
	model.VirtualIPPool
	Hosts     []string          `json:"hosts"`     // hosts with an interface in the subnet
	Allocated map[string]string `json:"allocated"` // address → CLUSTER/SERVICE
}

// VirtualIPPools is the response to GET /v1/vip-pools.
type VirtualIPPools struct {
	Meta
	Pools []VirtualIPPoolDetail `json:"pools"`
}
