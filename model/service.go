package model

import (
	"cmp"
	"math/big"
	"net/netip"
	"slices"
)

// Service is a way for clients to reach a cluster. The four correspond to the Kubernetes services that the Zalando
// operator creates.
type Service string

// Services.
const (
	ServicePrimary       Service = "primary"
	ServiceReplica       Service = "replica"       // a standby, or the primary while there is none
	ServicePooler        Service = "pooler"        // PgBouncer in front of the primary
	ServiceReplicaPooler Service = "replicaPooler" // PgBouncer in front of a standby
)

// Services lists all services.
var Services = []Service{ServicePrimary, ServiceReplica, ServicePooler, ServiceReplicaPooler}

// Pooled reports whether PgBouncer provides the service.
func (s Service) Pooled() bool { return s == ServicePooler || s == ServiceReplicaPooler }

// PoolMode is PgBouncer's pool_mode.
type PoolMode string

// Pool modes.
const (
	PoolTransaction PoolMode = "transaction"
	PoolSession     PoolMode = "session"
)

// Pooler configures a cluster's PgBouncer processes. The zero value disables them. Otherwise all fields except
// Resources, Parameters and DeclaresDefault are set.
type Pooler struct {
	Primary          bool      `json:"primary,omitempty"`          // provide ServicePooler
	Replica          bool      `json:"replica,omitempty"`          // provide ServiceReplicaPooler
	Instances        int       `json:"instances,omitempty"`        // processes per service, each on its own host
	Mode             PoolMode  `json:"mode,omitempty"`             // when a server connection returns to the pool
	User             string    `json:"user,omitempty"`             // role that runs auth_query
	Schema           string    `json:"schema,omitempty"`           // schema of the function that auth_query calls
	MaxDBConnections int       `json:"maxDBConnections,omitempty"` // per database, for all processes of a service
	Resources        Resources `json:"resources,omitzero"`         // of each process

	Parameters map[string]string `json:"parameters,omitempty"` // of PgBouncer, by name

	// DeclaresDefault is true if the manifest itself sets maxDBConnections to 60, which then does not shrink.
	DeclaresDefault bool `json:"declaresDefault,omitempty" level:"2"`
}

// DefaultDBConnections is the default of Pooler.MaxDBConnections.
const DefaultDBConnections = 60

// DeclaredLimit returns the MaxDBConnections that the manifest sets, or 0 if the limit shrinks to fit the server.
func (p Pooler) DeclaredLimit() int {
	if p.MaxDBConnections == DefaultDBConnections && !p.DeclaresDefault {
		return 0
	}
	return p.MaxDBConnections
}

// LookupSchema is the default of Pooler.Schema. Like all schemas with its prefix, it is left out by pg_dump, and only a
// superuser can create it.
const LookupSchema = "pg_pgctl"

// Enabled reports whether the cluster has any pooler.
func (p Pooler) Enabled() bool { return p.Primary || p.Replica }

// PoolerNeighbors returns the instances on whose hosts the poolers run: the lowest-numbered ones that should be
// running. The choice does not depend on roles, so poolers stay where they are when the primary moves. They also stay,
// and hold their clients, while a major upgrade has stopped instances.
func (c *Cluster) PoolerNeighbors(instances []Instance) []Instance {
	u := c.Status.Upgrade
	upgrading := u.In(UpgradeStopping, UpgradeConverting, UpgradeAnalyzing, UpgradeFinishing, UpgradeRollingBack)
	running := slices.DeleteFunc(slices.Clone(instances), func(i Instance) bool {
		return i.Desired != DesiredRunning && (!upgrading || i.Desired != DesiredStopped)
	})
	slices.SortFunc(running, func(a, b Instance) int { return cmp.Compare(a.Ordinal, b.Ordinal) })
	return running[:min(len(running), c.Spec.Pooler.Instances)]
}

// VirtualIP is an address that is allocated to a service of a cluster and moves between the hosts of one subnet.
type VirtualIP struct {
	Service Service `json:"service"`
	Address string  `json:"address"`
	Subnet  string  `json:"subnet"` // CIDR, as in Host.Subnets
	// Host is the holder that the Raft leader has chosen, if any. It is always empty for ServicePrimary, whose
	// address follows the Leadership record without a further write.
	Host string `json:"host,omitempty"`
}

// VirtualIPFaults is what a host has found wrong with the virtual IPs of one cluster.
type VirtualIPFaults struct {
	Conflict string  `json:"conflict,omitempty"` // names another machine that answers for one
	Missing  Service `json:"missing,omitempty"`  // whose address the host cannot add
	Error    string  `json:"error,omitempty"`    // why it cannot
}

// VirtualIPPool is a range of addresses in one subnet from which virtual IPs are allocated.
type VirtualIPPool struct {
	Name   string `json:"name"`
	Subnet string `json:"subnet"` // CIDR
	First  string `json:"first"`
	Last   string `json:"last"` // inclusive
}

// Range returns First and Last. A malformed one is returned as the zero Addr.
func (p VirtualIPPool) Range() (first, last netip.Addr) {
	first, _ = netip.ParseAddr(p.First)
	last, _ = netip.ParseAddr(p.Last)
	return first, last
}

// Contains reports whether address is in the pool's range.
func (p VirtualIPPool) Contains(address string) bool {
	first, last := p.Range()
	addr, err := netip.ParseAddr(address)
	return err == nil && !addr.Less(first) && !last.Less(addr)
}

// Overlaps reports whether the pools have an address in common.
func (p VirtualIPPool) Overlaps(other VirtualIPPool) bool {
	return p.Contains(other.First) || other.Contains(p.First)
}

// Size returns the number of addresses in the pool, but at most 65536.
func (p VirtualIPPool) Size() int {
	first, last := p.Range()
	low := new(big.Int).SetBytes(first.AsSlice())
	high := new(big.Int).SetBytes(last.AsSlice())
	n := new(big.Int).Sub(high, low)
	if n.BitLen() > 16 {
		return 1 << 16
	}
	return int(n.Int64()) + 1
}

// InPool reports whether one of pools contains address.
func InPool(pools []VirtualIPPool, address string) bool {
	return slices.ContainsFunc(pools, func(p VirtualIPPool) bool { return p.Contains(address) })
}

// PortOf returns the TCP port of a service on all of its addresses, or 0 for a pooler that is not enabled.
func (c *Cluster) PortOf(s Service) int {
	switch s {
	case ServicePooler:
		return c.Status.PoolerPort
	case ServiceReplicaPooler:
		return c.Status.ReplicaPoolerPort
	default:
		return c.Status.Port
	}
}

// ClaimedAddresses returns the virtual IPs that the cluster has, and the fixed ones that its spec asks for.
func (c *Cluster) ClaimedAddresses() []string {
	var all []string
	for _, v := range c.Status.VirtualIPs {
		all = append(all, v.Address)
	}
	for _, s := range Services {
		all = append(all, c.Spec.VirtualIPs[s]...)
	}
	return all
}

// ListensOnVirtualIPs reports whether PostgreSQL must listen on all addresses for the sake of a virtual IP, because
// ListenAddresses lacks the wildcard of its family.
func (s *ClusterSpec) ListensOnVirtualIPs() bool {
	isMissed := func(address string) bool { return !slices.Contains(s.ListenAddresses, wildcardOf(address)) }
	for _, service := range []Service{ServicePrimary, ServiceReplica} {
		fixed, wanted := s.VirtualIPs[service]
		if wanted && (len(fixed) == 0 || slices.ContainsFunc(fixed, isMissed)) {
			return true
		}
	}
	return false
}

// ListensOn returns the listen_addresses of an instance on the host with the given address.
func (s *ClusterSpec) ListensOn(host string) []string {
	return WithListenAddresses(ListenAddress(host, s.ListensOnVirtualIPs()), s.ListenAddresses)
}

// ListenAddress returns the address on which a service of the host with the given address listens. A virtual IP is
// not present when the service starts, so it takes the wildcard. Hosts with a loopback address share a machine and
// have no virtual IPs.
func ListenAddress(host string, virtualIPs bool) string {
	if addr, err := netip.ParseAddr(host); !virtualIPs || (err == nil && addr.IsLoopback()) {
		return host
	}
	return "*"
}
