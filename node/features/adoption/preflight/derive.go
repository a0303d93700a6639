package preflight

import (
	"maps"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/features/adoption/outcome"
	"github.com/pgctl/pgctl/postgres/foreign"
)

// Patroni's defaults.
const (
	defaultMaximumLag = 1 << 20
	defaultPriority   = 1
)

// derive completes the cluster so that it behaves like the members. It declares no roles or databases, so that pgctl
// leaves them and their passwords alone.
func (j *judgement) derive() {
	j.Cluster.Spec.InitDB = j.primary().Server.InitDBOptions()
	j.Cluster.Spec.RunAsPostgres = true
	j.deriveWALDirectory()
	j.deriveVirtualIPs()
	j.deriveEndpoints()
	j.deriveAPIAddresses()
	j.deriveParameters()
	j.keepSocketsPrivate()
	j.deriveLogins()
	j.deriveTLS()
	j.checkListeners()
	j.deriveArchive()
	j.deriveDurability()
	j.deriveSlots()
	j.deriveTags()
}

// common returns the primary's value of a setting that must be the same on all members.
func (j *judgement) common(setting string) string {
	value := j.primary().Server.Current[setting]
	for _, m := range j.members {
		if m.Server.Current[setting] != value {
			j.cannotKeep("%s and the primary differ in %s; make them equal", m, setting)
		}
	}
	return value
}

// deriveWALDirectory declares one if all members have a WAL disk at one path. Otherwise the plan shows the loss.
func (j *judgement) deriveWALDirectory() {
	root := j.primary().Directory.WALRoot
	differs := func(m *member) bool { return m.Directory.WALRoot != root || isWithin(root, m.Directory.WAL) }
	if root != "" && !slices.ContainsFunc(j.members, differs) {
		j.Cluster.Spec.WALDirectory = root
	}
}

func (j *judgement) deriveVirtualIPs() {
	var addresses []string
	for _, m := range j.members {
		for _, c := range m.Companions {
			if inSubnets(c.VirtualIP, m.host.Subnets) {
				add(&addresses, "%s", c.VirtualIP)
			} else if c.VirtualIP != "" {
				j.cannotKeep("vip-manager's address %s is in no subnet of %s; move it into one", c.VirtualIP, m.host.Name)
			}
		}
	}
	if addresses != nil {
		j.Cluster.Spec.VirtualIPs = map[model.Service][]string{model.ServicePrimary: addresses}
	}
}

func inSubnets(address string, subnets []string) bool {
	addr, _ := netip.ParseAddr(address) // a malformed one is in none
	return slices.ContainsFunc(subnets, func(subnet string) bool {
		prefix, err := netip.ParsePrefix(subnet)
		return err == nil && prefix.Contains(addr)
	})
}

func (j *judgement) deriveEndpoints() {
	spec := &j.Cluster.Spec
	spec.Port, _ = strconv.Atoi(j.common("port"))
	if p := j.primary().Patroni; p != nil {
		_, spec.PatroniPort = p.API.Endpoint()
	}

	for _, m := range j.members {
		for _, address := range m.Server.Addresses {
			if address != m.host.Address && !slices.Contains(spec.VirtualIPs[model.ServicePrimary], address) {
				add(&spec.ListenAddresses, "%s", address)
			}
		}
		for _, dir := range outcome.SplitList(m.Server.Current["unix_socket_directories"]) {
			switch path := foreign.Resolve(m.Directory.Path, dir); {
			case isWithin(path, m.Directory.Path): // which will be renamed
			case slices.Contains(m.Server.UnusableDirs, dir): // root would create it for the server
				j.warn("%s cannot create a Unix socket in %q, so that directory is left out", m, dir)
			default:
				add(&spec.SocketDirs, "%s", path)
			}
		}
	}
	if slices.Contains(spec.ListenAddresses, "*") {
		spec.ListenAddresses = []string{"*"}
	}
}

// deriveAPIAddresses keeps those of the health checks, if they are not those of PostgreSQL.
func (j *judgement) deriveAPIAddresses() {
	spec := &j.Cluster.Spec
	differs := func(m *member) bool {
		return m.Patroni != nil && m.Appearance.Traits[outcome.APIListeners] != apiSockets(spec, m.host.Address)
	}
	if !slices.ContainsFunc(j.members, differs) {
		return
	}

	for _, m := range j.members {
		for _, address := range outcome.SplitList(m.Appearance.Traits[outcome.APIListeners]) {
			switch address {
			case m.host.Address:
				address = model.HostAddress
			case "::": // Patroni serves both families there
				address = "*"
			}
			add(&spec.PatroniAddresses, "%s", address)
		}
	}
}

func (j *judgement) deriveDurability() {
	d := &j.Cluster.Spec.Durability
	d.Mode = model.Quorum
	primary := j.primary()
	if primary.Patroni == nil {
		return
	}

	switch c := &primary.Patroni.Config; {
	case c.isSynchronous():
		d.SyncNodes = max(1, c.SyncNodes.numberOr(1))
		d.Strict = c.Strict.isOn()
	case primary.Server.Current["synchronous_standby_names"] != "":
		d.Strict = true
		j.warn("synchronous_standby_names was set by hand; the cluster gets strict quorum mode, so check syncNodes")
	case len(j.members) > 1:
		d.Mode = model.Lease
		d.MaximumLag = int64(max(1, c.MaximumLag.numberOr(defaultMaximumLag)))
		j.warn("replication is asynchronous, so the cluster gets lease mode, in which a failover can lose commits; " +
			"set spec.pgctl.durability.mode to quorum to lose none")
	}
}

func (c *dynamicConfig) isSynchronous() bool {
	return c.SyncMode.isOn() || strings.EqualFold(string(c.SyncMode), "quorum")
}

// consumerSlots returns the primary's slots that belong to no member, nor to a standby of a released cluster.
func (j *judgement) consumerSlots() []slot {
	return slices.DeleteFunc(slices.Clone(j.primary().Server.Slots), func(s slot) bool {
		return strings.HasPrefix(s.Name, "pgctl_") ||
			slices.ContainsFunc(j.Plan.Owner.Members, func(m model.Member) bool { return m.Slot() == s.Name })
	})
}

func (j *judgement) deriveSlots() {
	var dynamic dynamicConfig
	if p := j.primary().Patroni; p != nil {
		dynamic = p.Config
	}

	slots := map[string]model.Slot{}
	for _, s := range j.consumerSlots() {
		mayBeOfMember := j.primary().Patroni != nil && !slices.Contains(dynamic.Ignored, ignoredSlot{s.Name})
		if _, declared := dynamic.Slots[s.Name]; declared {
			slots[s.Name] = s.Slot
		} else if !s.Logical() && !s.Active && mayBeOfMember {
			j.cannotKeep("slot %s is inactive, and may belong to a member that is down; start that, or drop the slot", s.Name)
		} else if !s.Logical() {
			j.warn("slot %s stays, but survives a failover only if spec.patroni.slots declares it", s.Name)
		}
	}
	j.Cluster.Spec.Slots = slots
}

func (j *judgement) deriveTags() {
	if j.primary().Patroni == nil {
		return
	}
	instances := map[scalar]string{}
	for n, m := range j.members {
		instances[scalar(m.Patroni.Name)] = model.InstanceName(j.Cluster.Name, n)
	}

	all := map[string]model.Tags{}
	for n, m := range j.members {
		tags := m.Patroni.listed().Tags
		priority := tags["failover_priority"].numberOr(defaultPriority)
		t := model.Tags{
			NoFailover:    tags["nofailover"].isOn() || priority <= 0,
			Priority:      min(max(priority-defaultPriority, 0), 100),
			NoSync:        tags["nosync"].isOn() || tags["sync_priority"].numberOr(defaultPriority) <= 0,
			NoLoadBalance: tags["noloadbalance"].isOn(),
			CloneFrom:     tags["clonefrom"].isOn(),
			From:          instances[tags["replicatefrom"]],
		}
		if n > 0 {
			t.Delay = time.Duration(m.Server.number("recovery_min_apply_delay")) * time.Millisecond
		}
		if t != (model.Tags{}) {
			all[model.InstanceName(j.Cluster.Name, n)] = t
		}

		for _, name := range slices.Sorted(maps.Keys(tags)) {
			if !slices.Contains(keptTags, name) {
				j.warn("tag %s is not kept; check whether a load balancer asks for it", name)
			}
		}
	}
	j.Cluster.Spec.Tags = all
}

var keptTags = []string{"nofailover", "failover_priority", "nosync", "noloadbalance", "clonefrom", "replicatefrom"}
