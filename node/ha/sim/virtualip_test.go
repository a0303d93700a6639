package sim

import (
	"slices"
	"testing"
	"time"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/ha"
	"github.com/pgctl/pgctl/system/vipguard"
)

const subnetStep = 100 * time.Millisecond

// subnet adds the primary's virtual IP to a world, which it does not influence. It mirrors vip.Holder and the loop of
// package vipguard, whose decisions it runs unchanged.
type subnet struct {
	*World
	holders [servers]addressHolder
}

type addressHolder struct {
	has        bool
	claim      vipguard.Claim
	epoch      model.Epoch // in which the daemon has added the address
	yielded    bool
	listenedAt time.Duration
	removals   int // by the guard
}

func (s *subnet) runFor(d time.Duration) {
	for end := s.now + d; s.now < end; {
		s.Run(s.now + subnetStep)
		for h := range s.holders {
			if s.running(h) && s.hosts[h].ready {
				s.runHolder(h)
			}
			if s.now%vipguard.CheckInterval == 0 {
				s.runGuard(h, 0)
			}
			if s.now%vipguard.NoticeInterval == 0 {
				s.broadcast(h)
			}
		}
	}
}

func (s *subnet) listens(h int) bool { return s.hosts[h].pg.state != ha.Down }

func (s *subnet) runHolder(h int) {
	x := &s.holders[h]
	local := s.localState(h)
	l := local.leadership
	if l.Primary != "" && local.hostOf(l.Primary) != h {
		x.has = false
		return
	}

	x.claim.Index = uint64(s.hosts[h].applied + 1)
	if l.Primary == "" {
		return
	}
	answers := func(other int) bool { return other != h && s.reaches(h, other) && s.reaches(other, h) }
	x.yielded = !x.has && (x.yielded || slices.ContainsFunc(s.owners(), answers))
	loss := vipguard.Loss{
		Listening: s.listens(h),
		Contested: x.yielded,
		Confirmed: s.hasStoreContact(h) && s.hosts[h].applied == s.raft.last(),
	}
	if x.epoch != l.Epoch || !x.has && loss.MayRestore() {
		x.epoch = l.Epoch
		x.has = true
		s.broadcast(h)
	}
}

func (s *subnet) runGuard(h int, rival uint64) {
	x := &s.holders[h]
	if !x.has || s.listens(h) {
		x.listenedAt = s.now
	}
	if !x.has {
		return
	}

	switch vipguard.Decide(x.claim, s.now-x.listenedAt, rival) {
	case vipguard.Defend:
		s.broadcast(h)
	case vipguard.Yield, vipguard.Abandon:
		x.has = false
		x.removals++
	}
}

func (s *subnet) broadcast(from int) {
	for to := range s.holders {
		if s.holders[from].has && to != from && s.reaches(from, to) {
			s.runGuard(to, s.holders[from].claim.Index)
		}
	}
}

// owners returns the hosts that have the address.
func (s *subnet) owners() (hosts []int) {
	for h, x := range s.holders {
		if x.has {
			hosts = append(hosts, h)
		}
	}
	return hosts
}

func (s *subnet) primaryHost() int {
	latest := s.raft.latest()
	return latest.hostOf(latest.leadership.Primary)
}

func (s *subnet) setIsolated(h int, isolated bool) {
	for other := range s.hosts {
		s.cut[h][other] = isolated
		s.cut[other][h] = isolated
	}
}

func (s *subnet) killDaemons() {
	for h := range s.hosts {
		s.killDaemon(h)
	}
}

// Each scenario begins with the primary on host 0. Seconds after its end, only the host of a running primary has the
// address.
func TestVirtualIPWithoutDaemon(t *testing.T) {
	for name, test := range map[string]struct {
		run      func(*subnet)
		moves    bool
		removals int // by the guard of host 0
	}{
		"the daemon is away": {run: func(s *subnet) {
			s.killDaemon(0)
			s.runFor(5 * time.Minute)
		}},
		"the other servers are away": {run: func(s *subnet) {
			s.killDaemon(1)
			s.killDaemon(2)
			s.runFor(5 * time.Minute)
		}},
		"all daemons are away": {run: func(s *subnet) {
			s.killDaemons()
			s.runFor(5 * time.Minute)
		}},
		"the primary dies without a successor": {removals: 1, run: func(s *subnet) {
			s.killDaemons()
			s.exitPostgres(0, false, false)
		}},
		"the primary dies with its daemon": {moves: true, removals: 1, run: func(s *subnet) {
			s.killDaemon(0)
			s.exitPostgres(0, false, false)
			s.runFor(time.Minute)
		}},
		"a deposed primary returns while all daemons are away": {moves: true, removals: 1, run: func(s *subnet) {
			s.killDaemon(0)
			s.setIsolated(0, true)
			s.runFor(time.Minute)
			s.killDaemons()
			s.setIsolated(0, false)
		}},
		"a deposed primary returns with a stale state": {moves: true, removals: 1, run: func(s *subnet) {
			s.hosts[0].hungUntil = s.now + time.Minute
			s.setIsolated(0, true)
			s.runFor(time.Minute)
			s.killDaemon(1)
			s.killDaemon(2)
			s.setIsolated(0, false)
		}},
	} {
		for seed := range uint64(5) {
			o := Options{Seed: seed + 1, Instances: servers, Acks: 1, WriteInterval: time.Second, FaultInterval: time.Hour}
			s := &subnet{World: New(o)}
			s.runFor(time.Minute)
			s.holders[0].removals = 0
			test.run(s)
			s.runFor(vipguard.NoticeInterval)

			primary := s.primaryHost()
			if primary < 0 || (primary != 0) != test.moves || s.Violation() != "" {
				t.Fatalf("%s, seed %d: the primary is on host %d; violation: %q", name, o.Seed, primary, s.Violation())
			}
			var want []int
			if s.listens(primary) {
				want = []int{primary}
			}
			if got := s.owners(); !slices.Equal(got, want) || s.holders[0].removals != test.removals {
				t.Errorf("%s, seed %d: hosts %v have the address after %d removals, want %v after %d",
					name, o.Seed, got, s.holders[0].removals, want, test.removals)
			}
		}
	}
}
