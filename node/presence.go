package node

import (
	"time"

	"github.com/pgctl/pgctl/node/voters"
)

// lookEvery is how often a server looks which hosts were heard since, and its leader what to change about the servers.
const lookEvery = 5 * time.Second

// presence is for how long each host has been heard without a break, or been silent. It counts for minutes: what a busy
// server misses for a moment is nobody's silence, and its own standing still is no time at all.
type presence struct {
	at    time.Duration // of the last look, on the node's clock
	hosts map[string]present
}

type present struct {
	beat          uint64 // number of the last one
	alive, silent time.Duration
}

func (p *presence) due(now time.Duration) bool { return p.at == 0 || now-p.at >= lookEvery }

// look counts on, for all hosts and members. beats are the numbers of the last beats of those that were heard.
func (p *presence) look(now time.Duration, state State, members []voters.Member, beats map[string]uint64) {
	passed := min(now-p.at, 2*lookEvery)
	if p.at == 0 {
		passed = time.Nanosecond // nobody was heard before the first look
	}
	names := map[string]bool{}
	for h := range state.Hosts() {
		names[h.Name] = true
	}
	for _, m := range members {
		names[m.Name] = true
	}
	hosts := map[string]present{}
	for name := range names {
		next := p.hosts[name]
		if beat, heard := beats[name]; heard && beat != next.beat && p.at != 0 {
			next = present{beat: beat, alive: next.alive + passed}
		} else {
			next = present{beat: beat, silent: next.silent + passed}
		}
		hosts[name] = next
	}
	p.at, p.hosts = now, hosts
}

// complete adds the hosts to a view. A member without one has just been started for the first time, or its host was
// removed: then it is gone once it has been silent for long.
func (p *presence) complete(v voters.View, state State) voters.View {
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
		now, wish := p.hosts[h.Name], voters.Wish(h.MayServe)
		if !h.Server && h.Level < level {
			wish = voters.Never // its program does not know all that the servers hold
		}
		v.Hosts = append(v.Hosts, voters.Host{
			Name: h.Name, DataCenter: h.DataCenter, Server: wish, Drained: h.Drained, Alive: now.alive, Silent: now.silent,
		})
	}
	return v
}
