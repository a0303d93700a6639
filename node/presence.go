package node

import (
	"time"

	"github.com/pgctl/pgctl/node/voters"
)

// presenceInterval is how often a server looks which hosts were heard since, and its leader what to change about the servers.
const presenceInterval = 5 * time.Second

// presence is for how long each host has been heard without a break, or been silent. It counts for minutes: what a busy
// server misses for a moment is nobody's silence, and its own standing still is no time at all.
type presence struct {
	updatedAt time.Duration // of the last look, on the node's clock
	hosts     map[string]hostPresence
}

type hostPresence struct {
	sequence      uint64 // number of the last one
	alive, silent time.Duration
}

func (p *presence) due(now time.Duration) bool {
	return p.updatedAt == 0 || now-p.updatedAt >= presenceInterval
}

// update counts on, for all hosts and members. beats are the numbers of the last beats of those that were heard.
func (p *presence) update(now time.Duration, state State, members []voters.Member, beats map[string]uint64) {
	elapsed := min(now-p.updatedAt, 2*presenceInterval)
	if p.updatedAt == 0 {
		elapsed = time.Nanosecond // nobody was heard before the first look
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
	p.updatedAt, p.hosts = now, hosts
}

// addHosts adds the hosts to a view. A member without one has just been started for the first time, or its host was
// removed: then it is gone once it has been silent for long.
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
		now, policy := p.hosts[h.Name], voters.Wish(h.MayServe)
		if !h.Server && h.Level < level {
			policy = voters.Never // its program does not know all that the servers hold
		}
		v.Hosts = append(v.Hosts, voters.Host{
			Name: h.Name, DataCenter: h.DataCenter, Server: policy, Drained: h.Drained, Alive: now.alive, Silent: now.silent,
		})
	}
	return v
}
