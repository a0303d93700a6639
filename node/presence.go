package node

import (
	"time"

	"github.com/pgctl/pgctl/model/voters"
)

// presenceInterval is how often servers sample heartbeats and the Raft leader reviews the voters.
const presenceInterval = 5 * time.Second

// presence tracks how long each host has been continuously reachable or silent. It works on a scale of
// minutes: sampling hides a few missed heartbeats, and a pause of this daemon counts as at most two
// intervals.
type presence struct {
	updatedAt time.Duration // node clock
	hosts     map[string]hostPresence
}

type hostPresence struct {
	sequence      uint64 // of the last heartbeat
	alive, silent time.Duration
}

func (p *presence) due(now time.Duration) bool {
	return p.updatedAt == 0 || now-p.updatedAt >= presenceInterval
}

// update takes a sample for all hosts and Raft members. beats holds the latest heartbeat sequence number by
// host.
func (p *presence) update(now time.Duration, state State, members []voters.Member, beats map[string]uint64) {
	elapsed := min(now-p.updatedAt, 2*presenceInterval)
	if p.updatedAt == 0 {
		elapsed = time.Nanosecond // the first sample marks every host as silent
	}

	names := map[string]bool{}
	for h := range state.Hosts() {
		names[h.Name] = true
	}
	for _, m := range members {
		names[m.Name] = true
	}

	hosts := map[string]hostPresence{}
	for name := range names {
		next := p.hosts[name]
		if seq, heard := beats[name]; heard && seq != next.sequence && p.updatedAt != 0 {
			next = hostPresence{sequence: seq, alive: next.alive + elapsed}
		} else {
			next = hostPresence{sequence: seq, silent: next.silent + elapsed}
		}
		hosts[name] = next
	}

	p.updatedAt = now
	p.hosts = hosts
}

// addHosts returns v with Hosts filled in. A member without a host record is either new or was removed; it is
// marked Gone once it has been silent for v.Timeout.
func (p *presence) addHosts(v voters.View, state State) voters.View {
	for i, m := range v.Members {
		if _, known := state.Host(m.Name); !known {
			now := p.hosts[m.Name]
			v.Members[i].Gone = now.silent >= v.Timeout
			if !v.Members[i].Gone {
				v.Hosts = append(v.Hosts, voters.Host{Name: m.Name, Alive: now.alive, Silent: now.silent})
			}
		}
	}

	level := 0
	for h := range state.Hosts() {
		if h.Server {
			level = max(level, h.Level)
		}
	}

	for h := range state.Hosts() {
		now := p.hosts[h.Name]
		policy := voters.Policy(h.MayServe)
		if !h.Server && h.Level < level {
			policy = voters.Never // its binary is too old to store the whole state
		}
		v.Hosts = append(v.Hosts, voters.Host{
			Name:       h.Name,
			DataCenter: h.DataCenter,
			Policy:     policy,
			Drained:    h.Drained,
			Alive:      now.alive,
			Silent:     now.silent,
		})
	}
	return v
}
