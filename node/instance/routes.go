package instance

import (
	"fmt"
	"hash/crc32"
	"net/netip"
	"slices"
	"time"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/ha"
	"github.com/pgctl/pgctl/postgres/hba"
	"github.com/pgctl/pgctl/system/netif"
)

// maxClientNetworks bounds the routes that are looked up and reported.
const maxClientNetworks = 16

// needRoutes costs a few system calls. The loss of a route is an outage, whose beginning is only known this closely.
var needRoutes = ha.Need{Subject: ha.Untraced, Within: time.Second}

// clientRoutes is what the kernel has said about the routes to the clients.
type clientRoutes struct {
	at       time.Duration
	networks uint32   // see model.Readiness.Networks
	unrouted []string // see model.Readiness.Unrouted
}

// lookUpRoutes updates and returns k.routes.
func (k *readinessKeeper) lookUpRoutes() *clientRoutes {
	spec := k.cluster.spec()
	networks := clientNetworks(&spec)
	from, _ := netip.ParseAddr(k.address)

	routes := &clientRoutes{at: k.now()}
	for _, network := range networks {
		if netif.LacksRoute(from, network) {
			routes.unrouted = append(routes.unrouted, network.String())
		}
	}
	if len(networks) > 0 {
		routes.networks = crc32.ChecksumIEEE(fmt.Append(nil, networks))
	}

	k.routes.Store(routes)
	return routes
}

// clientNetworks returns the networks of other machines from which a spec admits clients.
func clientNetworks(spec *model.ClusterSpec) (networks []netip.Prefix) {
	blocks := slices.Clone(spec.SourceRanges)
	for _, line := range spec.UserHBA() {
		if rule, err := hba.Parse(line); err == nil && rule.Method != "reject" {
			blocks = append(blocks, rule.Address.Text())
		}
	}

	for _, block := range blocks {
		network, err := netip.ParsePrefix(block)
		if err == nil && !network.Addr().IsLoopback() && !slices.Contains(networks, network) {
			networks = append(networks, network)
		}
	}
	return networks[:min(len(networks), maxClientNetworks)]
}
