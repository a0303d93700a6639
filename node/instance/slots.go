package instance

import (
	"context"
	"slices"
	"strings"
	"time"

	"github.com/pgctl/pgctl/node"
	"github.com/pgctl/pgctl/node/model"
	"github.com/pgctl/pgctl/provision/postgres/config"
)

// copySlots has a standby that may lead copy its leader's failover slots, as long as there are any: VACUUM at the leader
// then spares what this standby's queries see, which nobody should pay for in vain.
//
// A slot that was made here, when this instance led, stands in the way of all copies if the leader has one of its name,
// from which its reader goes on. So it is dropped, after this instance was seen to follow that leader, and only then. One
// that the leader lacks is the last trace of how far its reader was, and stays.
func (s *localServer) copySlots(ctx context.Context, task node.Task) error {
	l, spec, tags := task.View.Leadership, task.Cluster.Spec, task.Cluster.Spec.Tags[s.self.Name]
	s.mu.Lock()
	up, copies := s.runtimeConfig.Upstream, s.runtimeConfig.CopySlots
	s.mu.Unlock()
	wanted := spec.Version >= config.FailoverSlots && config.Decodes(spec.Parameters) && !tags.NoFailover && tags.Delay == 0 && tags.From == ""
	now := s.deps.Clock()
	if !wanted && !copies || l.Phase != model.Steady || up == nil || task.View.Server.Receiver != s.self.Incarnation.MemberName(l.Epoch) ||
		s.tended.copied == l.Epoch && now-s.tended.copiedAt < advanceEvery {
		return nil
	}
	s.tended.copied, s.tended.copiedAt = l.Epoch, now
	if wanted {
		var err error
		if wanted, err = s.hasToCopy(ctx, up); err != nil {
			return err
		}
	}
	if wanted == copies {
		return nil
	}
	return s.assume(ctx, func(p *runtimeConfig) { p.CopySlots = wanted })
}

// hasToCopy says whether the leader has failover slots, or this standby copies of former ones, which only what copies
// them drops. What stands in the way is gone then.
func (s *localServer) hasToCopy(ctx context.Context, leader *upstream) (bool, error) {
	if able, err := s.pg.Decodes(ctx); err != nil || !able { // it waits for a restart
		return false, err
	}
	here, err := s.pg.FailoverSlots(ctx)
	if err != nil {
		return false, err
	}
	theirs, err := s.pg.UpstreamSlots(ctx, s.pg.Upstream(leader.Host, leader.Port, ""))
	if err != nil {
		return false, err
	}
	wanted := len(theirs) > 0
	var left []string
	for name, copied := range here {
		switch {
		case copied:
			wanted = true
		case !slices.Contains(theirs, name):
			left = append(left, name)
		default:
			dropped, err := s.pg.DropFormer(ctx, name)
			if err != nil {
				return false, err
			}
			if dropped {
				s.note(model.SeverityInfo, "slot.replaced", "the logical slot %s, which %s made when it led, is replaced by a copy of the leader's", name, s.self.Name)
			}
		}
	}
	s.tellLeft(left)
	return wanted, nil
}

// tellLeft tells once of slots that a failover left behind.
func (s *localServer) tellLeft(left []string) {
	slices.Sort(left)
	names := strings.Join(left, ", ")
	if names != "" && names != s.tended.left {
		s.note(model.SeverityWarning, "slot.left", "the leader has no logical slot %s: it was not copied before the leader changed, and is left on %s only; "+
			"make it anew, and drop this one", names, s.self.Name)
	}
	s.tended.left = names
}

// tendIdle sees to a leader's slots for those who follow another standby: nobody uses them here, so they need neither old log nor rows.
func (s *localServer) tendIdle(ctx context.Context, task node.Task, now time.Duration) error {
	if now-s.tended.advanced < advanceEvery {
		return nil
	}
	s.tended.advanced = now
	var elsewhere []model.Incarnation
	for _, live := range s.deps.LiveStatus(s.self.Cluster) {
		if task.Cluster.Spec.Tags[live.Instance].From == "" || !live.Streaming || live.Timeline != task.View.Server.Timeline {
			continue
		}
		if task.Cluster.Spec.Tags[live.Instance].From != s.self.Name {
			elsewhere = append(elsewhere, live.Incarnation)
		}
		if err := s.pg.AdvanceSlot(ctx, live.Incarnation, live.LSN); err != nil {
			return err
		}
	}
	return s.pg.ForgetRows(ctx, elsewhere)
}

// forgetRows sees to a standby's slots of those who do not follow it.
func (s *localServer) forgetRows(ctx context.Context, task node.Task) error {
	var elsewhere []model.Incarnation
	for _, i := range task.View.Members {
		from := task.Cluster.Spec.Tags[i.Name].From
		if i.Incarnation != s.self.Incarnation && (from != s.self.Name || i.Incarnation == task.View.Leadership.Primary) { // a leader follows nobody
			elsewhere = append(elsewhere, i.Incarnation)
		}
	}
	return s.pg.ForgetRows(ctx, elsewhere)
}
