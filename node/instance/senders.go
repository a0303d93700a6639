package instance

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/pgctl/pgctl/node/ha"
	"github.com/pgctl/pgctl/node/model"
	"github.com/pgctl/pgctl/provision/postgres/control"
)

const (
	keptSenders = 4 // places for members that have to connect again, or are copied
	fewSenders  = 6 // with the least max_wal_senders there is that much room
)

// makeWay ends WAL senders of others where they leave no room for members.
func (s *localServer) makeWay(ctx context.Context) error {
	s.mu.Lock()
	senders := s.senders
	s.mu.Unlock()
	if senders <= fewSenders {
		return nil
	}
	ended, err := s.pg.MakeWay(ctx, keptSenders)
	if ended > 0 {
		s.note(model.SeverityWarning, "sender.expelled", "%d readers of the log were ended, the newest ones: members come first; raise max_wal_senders", ended)
	}
	return err
}

// expel ends WAL senders that stream under a member's name without being it, with another role or without
// its slot: what they acknowledge nobody may count on. So that is part of every look, and not left to the upkeep.
func (s *localServer) expel(ctx context.Context, senders []control.Sender) {
	suspects := slices.DeleteFunc(slices.Clone(senders), func(s control.Sender) bool { return !s.Impostor() })
	if len(suspects) == 0 {
		return
	}
	again, _ := s.pg.Observe(ctx) // a member whose stream just ends lets go of its slot first; else the next look will do
	for _, sender := range again.Senders {
		if !sender.Impostor() || !slices.ContainsFunc(suspects, func(s control.Sender) bool { return s.PID == sender.PID }) {
			continue
		}
		if _, err := s.pg.TerminateSender(ctx, sender); err != nil {
			s.log.Warn("somebody streams under a member's name, and was not ended; it is tried again", "error", err)
			continue
		}
		s.expelled.Store(&sender)
	}
}

// freeSlot helps a standby that has asked for log in vain since the last upkeep: a half-open connection may have its slot.
func (s *localServer) freeSlot(ctx context.Context, v *ha.InstanceView, port int) {
	before := s.tended.unfed
	s.tended.unfed = v.Leadership.Phase == model.Steady && v.Server.Address != "" && v.Server.Receiver == ""
	if !before || !s.tended.unfed {
		return
	}
	if freed, _ := s.pg.FreeSlot(ctx, s.pg.Upstream(v.Server.Address, port, "pgctl-probe")); freed { // mostly its upstream is away instead
		s.log.Info("a half-open WAL sender had its slot, and was ended", "at", v.Server.Address)
	}
}

// keepDatabase sees that members have the database which they connect to.
func (s *localServer) keepDatabase(ctx context.Context) error {
	repaired, err := s.pg.KeepDatabase(ctx)
	if repaired {
		s.note(model.SeverityWarning, "settings.guarded", "somebody dropped or closed the database postgres, which members need: it is there again, and open")
	}
	return err
}

// noteExpelled tells of the last one. A tool that comes again is told of again.
func (s *localServer) noteExpelled() {
	if sender := s.expelled.Swap(nil); sender != nil {
		s.note(model.SeverityWarning, "sender.expelled", "somebody streamed as %s from %q with role %s: the name is a member's, so it was ended",
			sender.Name, sender.Address, sender.Role)
	}
}

// namesInFiles is what a server that has read our files must go by.
type namesInFiles struct {
	checksum, names   string
	overridden        time.Duration // since when it has not; 0: it does
	doubts, dispelled int           // looks that found it so; how many of them before the last confirmation began
}

// watchNames notices a leader that has read our files and whose commits wait for others than these say, as after ALTER SYSTEM. What
// it has proven is void then: the next confirmation puts the files right, and carries what was acknowledged meanwhile over to the
// members. It returns for how long that has been so. The caller holds mu.
func (s *localServer) watchNames(seen control.Observation) time.Duration {
	w, now := &s.written, s.deps.Clock()
	switch {
	case seen.State == control.Down || seen.InRecovery:
		w.overridden = 0
	case seen.State != control.Running || w.checksum == "" || seen.Config != w.checksum: // a reload is under way
	case seen.SyncNames == w.names:
		w.overridden = 0
	default:
		s.confirmed, w.doubts = nil, w.doubts+1
		w.overridden = cmp.Or(w.overridden, now)
		return now - w.overridden
	}
	return 0
}
