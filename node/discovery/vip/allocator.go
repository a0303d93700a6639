package vip

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/internal/clock"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node"
	"github.com/pgctl/pgctl/raftstore"
)

const (
	allocateInterval = 500 * time.Millisecond
	assignInterval   = 200 * time.Millisecond
	// retryInterval is the time between attempts to allocate for a cluster if no spec or pool has changed.
	retryInterval = 15 * time.Second
	callTimeout   = 5 * time.Second
	dialTimeout   = 500 * time.Millisecond
	probeBatch    = 16 // addresses per probe
	maxProbes     = 16 // per slot and attempt
	maxMoves      = 64 // concurrent changes of holder
)

// Allocator allocates and releases virtual IPs and chooses the holders of all but the primary's. It must run on the
// Raft leader only. All fields are required.
type Allocator struct {
	Store         *raftstore.Store
	Peers         node.Peers
	HeartbeatAges func() map[string]time.Duration
	LiveStatus    func(cluster string) []api.LiveStatus
	Log           *slog.Logger
}

// Run works until ctx is canceled. Allocation probes the network and is slow, so it does not share a loop with moves.
func (a *Allocator) Run(ctx context.Context) error {
	var loops sync.WaitGroup
	defer loops.Wait()
	loops.Go(func() {
		a.every(ctx, assignInterval, func(views []*view) {
			var moves sync.WaitGroup
			defer moves.Wait()
			running := make(chan struct{}, maxMoves)
			for _, v := range views {
				running <- struct{}{}
				moves.Go(func() { a.assign(ctx, v); <-running })
			}
		})
	})
	failed := map[string]attempt{}
	a.every(ctx, allocateInterval, func(views []*view) {
		previous := failed
		failed = map[string]attempt{}
		for _, v := range views {
			name, now := v.cluster.Name, attempt{clock.SinceBoot(), fmt.Sprint(v.cluster.Revision, v.pools)}
			if last, ok := previous[name]; ok && last.input == now.input && now.at-last.at < retryInterval {
				failed[name] = last
			} else if !a.allocate(ctx, v) {
				failed[name] = now
			}
		}
	})
	return nil
}

// attempt is a failed attempt to allocate.
type attempt struct {
	at    time.Duration // since boot
	input string        // identifies the spec and the pools
}

// every calls work with the clusters that have or want virtual IPs, at the given interval while there are any.
func (a *Allocator) every(ctx context.Context, interval time.Duration, work func([]*view)) {
	var names []string
	for listed := uint64(0); ctx.Err() == nil; {
		state := a.Store.State()
		if changed := state.Changed(raftstore.ClustersTopic); changed != listed {
			names, listed = nil, changed
			for c := range state.Clusters() {
				if len(c.Spec.VirtualIPs) > 0 || len(c.VirtualIPs) > 0 || c.VirtualIPError != "" {
					names = append(names, c.Name)
				}
			}
		}
		if len(names) == 0 {
			if _, err := a.Store.Wait(ctx, state.Index(), raftstore.ClustersTopic); err != nil {
				return
			}
			continue
		}
		work(a.views(state, names))
		_ = clock.Sleep(ctx, interval) // the loop checks ctx
	}
}

func (a *Allocator) views(state *raftstore.State, names []string) (views []*view) {
	shared := view{
		hosts: map[string]model.Host{}, pools: slices.Collect(state.VirtualIPPools()), silence: a.HeartbeatAges(),
	}
	for h := range state.Hosts() {
		shared.hosts[h.Name] = h
	}
	for _, name := range names {
		v := shared
		v.cluster, _ = state.Cluster(name)
		v.leadership, _ = state.Leadership(name)
		v.instances = slices.Collect(state.Instances(name))
		if _, ok := v.cluster.Spec.VirtualIPs[model.ServiceReplica]; ok {
			v.live = a.LiveStatus(name)
		}
		views = append(views, &v)
	}
	return views
}

// assign moves the cluster's replica and pooler addresses away from hosts that no longer provide the service.
func (a *Allocator) assign(ctx context.Context, v *view) {
	next := slices.Clone(v.cluster.VirtualIPs)
	var events []model.Event
	for n, ip := range next {
		if ip.Service == model.ServicePrimary {
			continue
		}
		host, confirm := v.holder(ip)
		if host == ip.Host || confirm && reachable(ctx, v.hosts[ip.Host].Address, v.cluster.PortOf(ip.Service)) {
			continue
		}
		next[n].Host = host
		if host == "" {
			events = append(events, event(v, model.SeverityInfo, "vip.unassigned",
				"virtual IP %s is unassigned: no host in %s provides the %s", ip.Address, ip.Subnet, ip.Service))
		} else {
			events = append(events, event(v, model.SeverityInfo, "vip.assigned",
				"virtual IP %s of the %s was assigned to %s", ip.Address, ip.Service, host))
		}
	}
	a.commit(ctx, v, next, v.cluster.VirtualIPError, events)
}

func reachable(ctx context.Context, host string, port int) bool {
	conn, err := (&net.Dialer{Timeout: dialTimeout}).DialContext(ctx, "tcp", net.JoinHostPort(host, strconv.Itoa(port)))
	return err == nil && conn.Close() == nil
}

func event(v *view, severity model.Severity, kind, format string, args ...any) model.Event {
	return model.Event{Severity: severity, Cluster: v.cluster.Name, Kind: kind, Message: fmt.Sprintf(format, args...)}
}

// commit stores a change of the cluster's virtual IPs, if there is one. The next round repeats it after a failure.
func (a *Allocator) commit(ctx context.Context, v *view, next []model.VirtualIP, problem string, events []model.Event) {
	c := &v.cluster
	if slices.Equal(next, c.VirtualIPs) && problem == c.VirtualIPError {
		return
	}
	commands := []raftstore.Command{
		raftstore.SetVirtualIPs{Cluster: c.Name, Expect: c.VirtualIPs, Set: next, Error: problem},
	}
	if len(events) > 0 {
		commands = append(commands, raftstore.RecordEvents{Events: events})
	}
	timeoutCtx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	if _, err := a.Store.Apply(timeoutCtx, commands...); err != nil && ctx.Err() == nil {
		a.Log.Info("failed to store virtual IPs; will retry", "cluster", c.Name, "error", err)
	}
}

// allocate releases the cluster's surplus addresses and allocates the missing ones. It returns false if it found no
// address for some slot.
func (a *Allocator) allocate(ctx context.Context, v *view) (ok bool) {
	var next []model.VirtualIP
	var events []model.Event
	for _, ip := range v.cluster.VirtualIPs {
		if v.keeps(ip) {
			next = append(next, ip)
		} else {
			events = append(events, event(v, model.SeverityInfo, "vip.released",
				"virtual IP %s of the %s was released", ip.Address, ip.Service))
		}
	}
	if len(events) > 0 { // the holder must let go before the address is probed for another service
		a.commit(ctx, v, next, v.cluster.VirtualIPError, events)
		return true
	}
	slots, problems := v.slots()
	ok = true
	for _, s := range slots {
		if slices.ContainsFunc(next, s.filledBy) {
			continue
		}
		address, err := a.findAddress(ctx, v, s, next)
		if err != nil {
			ok, problems = false, append(problems, fmt.Sprintf("no address for the %s: %v", s.service, err))
			continue
		}
		next = append(next, model.VirtualIP{Service: s.service, Address: address, Subnet: s.subnet})
		events = append(events, event(v, model.SeverityInfo, "vip.allocated",
			"virtual IP %s was allocated for the %s", address, s.service))
	}
	problem := strings.Join(problems, "; ")
	if problem != "" && problem != v.cluster.VirtualIPError {
		events = append(events, event(v, model.SeverityWarning, "vip.missing", "a virtual IP is missing: %s", problem))
	}
	a.commit(ctx, v, next, problem, events)
	return ok
}

// findAddress returns an address for s that no cluster claims and no machine answers for. own are the cluster's
// addresses so far.
func (a *Allocator) findAddress(ctx context.Context, v *view, s slot, own []model.VirtualIP) (string, error) {
	if s.fixed != "" {
		addr, _ := netip.ParseAddr(s.fixed) // a slot's address is in its subnet
		if subnet, _ := netip.ParsePrefix(s.subnet); !usable(subnet, addr) {
			return "", fmt.Errorf("%s is the network or broadcast address of %s", addr, subnet)
		}
		used, err := a.probe(ctx, v, s, []netip.Addr{addr})
		if owner, found := used[addr]; found {
			return "", fmt.Errorf("%s is in use by %s", addr, owner)
		}
		return s.fixed, err
	}
	taken := map[string]bool{}
	for c := range a.Store.State().Clusters() {
		for _, address := range c.ClaimedAddresses() {
			taken[address] = true
		}
	}
	for _, ip := range own {
		taken[ip.Address] = true
	}
	for _, h := range v.hosts { // a host that is down does not answer
		taken[h.Address] = true
	}
	free := unallocated(v.pools, s.subnet, taken, probeBatch*maxProbes)
	for batch := range slices.Chunk(free, probeBatch) {
		used, err := a.probe(ctx, v, s, batch)
		if err != nil {
			return "", err
		}
		for _, addr := range batch {
			if _, found := used[addr]; !found {
				return addr.String(), nil
			}
		}
	}
	if len(free) > 0 {
		return "", fmt.Errorf("other machines use the next %d addresses of the pools in %s", len(free), s.subnet)
	}
	return "", fmt.Errorf("the pools in %s are exhausted", s.subnet)
}

// probe has a host in the slot's subnet check which of the addresses are in use.
func (a *Allocator) probe(ctx context.Context, v *view, s slot, batch []netip.Addr) (map[netip.Addr]string, error) {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	for _, i := range v.providers(s.service) {
		if !v.attached(i.Host, s.subnet) || !v.alive(i.Host) {
			continue
		}
		var used map[netip.Addr]string
		if err := a.Peers.Call(ctx, v.hosts[i.Host].API, MethodProbe, ProbeRequest{s.subnet, batch}, &used); err != nil {
			return nil, fmt.Errorf("%s cannot check for other owners: %w", i.Host, err)
		}
		return used, nil
	}
	return nil, errors.New("no host in " + s.subnet + " is reachable to check for other owners")
}
