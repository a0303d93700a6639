// Package rollout decides which server of a cluster restarts next, when settings wait for a restart:
// the standbys one by one, then the leader hands over and restarts as a standby, so that a change costs
// users one switchover. It is pure.
package rollout

// Member is one instance of a cluster.
type Member struct {
	Instance       string
	Primary        bool
	Promotable     bool // of a standby: its declaration lets it lead
	Healthy        bool // runs, and, as a standby, is waited for or caught up
	PendingRestart bool // settings wait for its restart
	InPlace        bool // of a leader: handing over would not bring them about, its standbys keep what it has
	Restarting     bool // a restart was ordered and is not done
}

// Kind is what to do next.
type Kind int

// The kinds of a Next.
const (
	Nothing    Kind = iota
	Restart         // of Instance, in place
	Switchover      // away from the leader, which restarts on the way
)

// Step is one thing to do; the following one is decided on what came of it.
type Step struct {
	Kind     Kind
	Instance string
}

// Decide says what to do next for settings that wait for a restart. While anything is not well nothing
// is restarted: the cluster might need it.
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
