package node

import (
	"slices"
	"time"

	"github.com/pgctl/pgctl/model/voters"
)

const (
	minJoinBackoff = time.Minute
	maxJoinBackoff = time.Hour
	// catchUpAttempts is how often a host may fail after it has been added as a non-voter. The whole state may take
	// longer to arrive than one attempt allows.
	catchUpAttempts = 3
)

// joinBackoff holds the hosts that failed to become servers, by name. Without it, a host that sends heartbeats but has
// an unreachable Raft port would be chosen forever.
type joinBackoff map[string]joinFailure

type joinFailure struct {
	count   int           // consecutive failures
	retryAt time.Duration // node clock
}

// fail records a failed attempt and returns the delay before the next.
func (b joinBackoff) fail(host string, now time.Duration) time.Duration {
	count := b[host].count
	delay := min(minJoinBackoff<<min(count, 10), maxJoinBackoff)
	b[host] = joinFailure{count: count + 1, retryAt: now + delay}
	return delay
}

// apply makes the hosts in v that must wait ineligible, so that others are tried meanwhile.
func (b joinBackoff) apply(v voters.View, now time.Duration) voters.View {
	for i, h := range v.Hosts {
		failure := b[h.Name]
		exempt := slices.ContainsFunc(v.Members, func(m voters.Member) bool {
			return m.Name == h.Name && !m.Gone && (m.Voter || failure.count < catchUpAttempts)
		})
		if now < failure.retryAt && !exempt {
			v.Hosts[i].Policy = voters.Never
		}
	}
	return v
}
