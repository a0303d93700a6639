package scenario

import (
	"context"
	"errors"
	"fmt"
	"slices"
)

// role describes the victim of a fault. On three hosts, every instance shares its host and disk with a Raft server.
type role int

const (
	primaryRole        role = iota // the primary, while another host leads Raft
	leadingPrimaryRole             // the primary, on the Raft leader's host
	standbyRole                    // a standby, while another standby's host leads Raft
	leadingStandbyRole             // the standby on the Raft leader's host
)

func (v role) String() string {
	return [...]string{"primary", "primary and Raft leader", "standby", "standby and Raft leader"}[v]
}

func (v role) isPrimary() bool { return v == primaryRole || v == leadingPrimaryRole }
func (v role) leadsRaft() bool { return v == leadingPrimaryRole || v == leadingStandbyRole }

// on returns a copy of s for each victim, named like "disk dead: standby". A standby's fault must cause no failover.
func (s Scenario) on(victims ...role) []Scenario {
	var all []Scenario
	for _, victim := range victims {
		variant := s
		variant.Name = fmt.Sprintf("%s: %s", s.Name, victim)
		variant.victim = victim
		variant.NoFailover = s.NoFailover || !victim.isPrimary()
		all = append(all, variant)
	}
	return all
}

// castVictim moves the primary to or from the Raft leader's host, as the role needs, and sets r.before and r.victim.
func (r *run) castVictim(ctx context.Context, victim role) error {
	leader, err := r.RaftLeader(ctx)
	if err != nil {
		return err
	}
	r.before, err = r.observe(ctx)
	if err != nil {
		return err
	}

	suitsPrimary := func(m member) bool { return (m.host.Name == leader.Name) == (victim == leadingPrimaryRole) }
	if i := slices.IndexFunc(r.before.members, suitsPrimary); i >= 0 && !suitsPrimary(r.before.primary) {
		if err := r.switchover(ctx, r.before.members[i]); err != nil {
			return err
		}
		if err := r.WaitHealthy(ctx); err != nil {
			return err
		}
	}

	if victim.isPrimary() {
		r.victim = r.before.primary
		return nil
	}
	for _, m := range r.before.standbys() {
		if (m.host.Name == leader.Name) == victim.leadsRaft() {
			r.victim = m
			return nil
		}
	}
	return errors.New("no instance has the role " + victim.String())
}
