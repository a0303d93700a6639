package sync

import (
	"context"
	"testing"
	"time"

	"github.com/pgctl/pgctl/node/model"
	"github.com/pgctl/pgctl/provision/postgres/control"
)

const probe = 100

func newSender(name string, change func(*control.Sender)) control.Sender {
	incarnation, _, _ := model.ParseMemberName(name)
	s := control.Sender{
		PID: 7, Started: "1.5", Role: "pgctl_replication", Name: name, State: "streaming", Priority: 1,
		Write: probe, Flush: probe, Slot: incarnation.Slot(),
	}
	if change != nil {
		change(&s)
	}
	return s
}

// What one WAL sender that was there before the names changed proves, or holds up.
func TestCheckSenders(t *testing.T) {
	const b, d = "pgctl.bbbbbbbb@3", "pgctl.dddddddd@3"
	change := Change{Acks: 1, Members: []string{b}, Joint: []model.Incarnation{"bbbbbbbb", "dddddddd"}}
	for what, c := range map[string]struct {
		sender            control.Sender
		blockers, missing int
	}{
		"a member that has it":      {newSender(b, nil), 0, 0},
		"written, not flushed":      {newSender(b, func(s *control.Sender) { s.Flush-- }), 0, 1},
		"not answered":              {newSender(b, func(s *control.Sender) { s.Write--; s.Flush-- }), 1, 1},
		"old priority":              {newSender(b, func(s *control.Sender) { s.Priority = 0 }), 1, 0},
		"new process, not answered": {newSender(b, func(s *control.Sender) { s.PID++; s.Write, s.Flush = 0, 0 }), 0, 1},
		"same pid, new process":     {newSender(b, func(s *control.Sender) { s.Started = "2"; s.Write, s.Flush = 0, 0 }), 0, 1},
		"catches up":                {newSender(b, func(s *control.Sender) { s.State = "catchup"; s.Write, s.Flush = 1, 1 }), 0, 1},
		"another role":              {newSender(b, func(s *control.Sender) { s.Role = "app" }), 1, 1},
		"another slot":              {newSender(b, func(s *control.Sender) { s.Slot = "x" }), 1, 1},
		"removed, still counted":    {newSender(d, nil), 1, 1},
		"removed and following":     {newSender(d, func(s *control.Sender) { s.Priority = 0 }), 0, 1},
		"another epoch's name":      {newSender("pgctl.bbbbbbbb@2", nil), 1, 1},
		"a base backup":             {newSender(b, func(s *control.Sender) { s.State = "backup"; s.Priority = 0 }), 0, 1},
		"a life of no rule":         {newSender("pgctl.eeeeeeee@3", func(s *control.Sender) { s.Priority = 0 }), 0, 1},
		"somebody else":             {newSender("walreceiver", nil), 0, 1},
	} {
		blockers, missing := change.checkSenders([]control.Sender{c.sender}, map[senderID]bool{{7, "1.5"}: true}, probe)
		if len(blockers) != c.blockers || missing != c.missing {
			t.Errorf("%s: %d do not follow, %d are missing", what, len(blockers), missing)
		}
	}
	twice := []control.Sender{newSender(b, nil), newSender(b, func(s *control.Sender) { s.PID++ })}
	change.Acks = 2
	if _, missing := change.checkSenders(twice, nil, probe); missing != 1 {
		t.Errorf("one life counted twice: %d missing", missing)
	}
}

// fakePrimary is a leader whose WAL senders stay as they are: no real one can be held between two reloads.
type fakePrimary struct {
	Primary
	senders []control.Sender
}

func (fakePrimary) Show(context.Context, string) (string, error)                  { return "new", nil }
func (fakePrimary) FlushedProbe(context.Context) (model.LSN, error)               { return probe, nil }
func (fakePrimary) TerminateSender(context.Context, control.Sender) (bool, error) { return false, nil }

func (l fakePrimary) Observe(context.Context) (control.Observation, error) {
	return control.Observation{Senders: l.senders}, nil
}

// d leaves the rule. That b has the probe is needed, and is not enough while the sender of d goes by the old names.
func TestConfirmRequiresProbeAndSenders(t *testing.T) {
	const b, d = "pgctl.bbbbbbbb@3", "pgctl.dddddddd@3"
	change := Change{
		Names: "new", Acks: 1, Members: []string{b}, Joint: []model.Incarnation{"bbbbbbbb", "dddddddd"},
		Set: func(context.Context, string) error { return nil },
	}
	for what, senders := range map[string][]control.Sender{
		"confirmed":         {newSender(b, nil)},
		"b lacks the probe": {newSender(b, func(s *control.Sender) { s.Flush-- })},
		"d still counts":    {newSender(b, nil), newSender(d, nil)},
	} {
		ctx, cancel := context.WithTimeout(t.Context(), 20*time.Millisecond)
		_, err := Confirm(ctx, fakePrimary{senders: senders}, change)
		cancel()
		if (err == nil) != (what == "confirmed") {
			t.Errorf("%s: %v", what, err)
		}
	}
}
