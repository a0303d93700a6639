// Package rollout orders a rolling restart. Standbys restart one at a time; then the primary switches over
// and restarts as a standby, so clients see a single switchover. The package does no I/O.
package rollout

// Member is the restart-related state of one instance.
type Member struct {
	Instance       string
	Primary        bool
	Promotable     bool // standby only: its tags allow promotion
	Healthy        bool // running, and open for clients (primary) or streaming (standby)
	PendingRestart bool // needs a restart
	InPlace        bool // primary only: restart without a switchover, e.g. to lower max_connections
	Restarting     bool // a restart is in progress
}

// Kind is the action of a Step.
type Kind int

// Kinds of steps.
const (
	Nothing    Kind = iota
	Restart         // restart Instance in place
	Switchover      // demote Instance, which restarts it
)

// Step is one step of a rolling restart. The zero Step does nothing.
type Step struct {
	Kind     Kind
	Instance string
}

// Decide returns the next step. It restarts nothing while any member is unhealthy or restarting, because the
// cluster may depend on the remaining ones.
func Decide(members []Member) Step {
	var standby, primary *Member
	promotable := 0
	for i := range members {
		m := &members[i]
		switch {
		case m.Restarting || !m.Healthy:
			return Step{}
		case m.Primary:
			primary = m
			continue
		}
		if m.Promotable {
			promotable++
		}
		if m.PendingRestart && standby == nil {
			standby = m
		}
	}
	switch {
	case primary == nil:
		return Step{}
	case standby != nil:
		return Step{Restart, standby.Instance}
	case primary.PendingRestart && promotable > 0 && !primary.InPlace:
		return Step{Switchover, primary.Instance}
	case primary.PendingRestart:
		return Step{Restart, primary.Instance}
	}
	return Step{}
}
