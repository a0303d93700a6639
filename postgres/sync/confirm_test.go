package sync

import (
	"context"
	"testing"
	"time"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/postgres/control"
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

// Each case has a single WAL sender. PID 7, started at 1.5, predates the change.
func TestCheckSenders(t *testing.T) {
	const b, d = "pgctl.bbbbbbbb@3", "pgctl.dddddddd@3"
	change := Change{Acks: 1, Members: []string{b}, Joint: []model.Incarnation{"bbbbbbbb", "dddddddd"}}
	type sender = control.Sender
	for what, c := range map[string]struct {
		name              string
		modify            func(*sender)
		blockers, missing int
	}{
		"flushed":              {b, nil, 0, 0},
		"written, not flushed": {b, func(s *sender) { s.Flush-- }, 0, 1},
		"no reply":             {b, func(s *sender) { s.Write--; s.Flush-- }, 1, 1},
		"old priority":         {b, func(s *sender) { s.Priority = 0 }, 1, 0},
		"new process, no reply": {b, func(s *sender) {
			s.PID++
			s.Write = 0
			s.Flush = 0
		}, 0, 1},
		"same pid, new process": {b, func(s *sender) {
			s.Started = "2"
			s.Write = 0
			s.Flush = 0
		}, 0, 1},
		"catchup": {b, func(s *sender) {
			s.State = "catchup"
			s.Write = 1
			s.Flush = 1
		}, 0, 1},
		"wrong role":             {b, func(s *sender) { s.Role = "app" }, 1, 1},
		"wrong slot":             {b, func(s *sender) { s.Slot = "x" }, 1, 1},
		"removed, still counted": {d, nil, 1, 1},
		"removed, reloaded":      {d, func(s *sender) { s.Priority = 0 }, 0, 1},
		"old epoch":              {"pgctl.bbbbbbbb@2", nil, 1, 1},
		"base backup":            {b, func(s *sender) { s.State = "backup"; s.Priority = 0 }, 0, 1},
		"in neither rule":        {"pgctl.eeeeeeee@3", func(s *sender) { s.Priority = 0 }, 0, 1},
		"not a member":           {"walreceiver", nil, 0, 1},
	} {
		senders := []sender{newSender(c.name, c.modify)}
		blockers, missing := change.checkSenders(senders, map[senderID]bool{{7, "1.5"}: true}, probe)
		if len(blockers) != c.blockers || missing != c.missing {
			t.Errorf("%s: got %d blockers, %d missing", what, len(blockers), missing)
		}
	}
	twice := []control.Sender{newSender(b, nil), newSender(b, func(s *control.Sender) { s.PID++ })}
	change.Acks = 2
	if _, missing := change.checkSenders(twice, nil, probe); missing != 1 {
		t.Errorf("one incarnation counted twice: %d missing", missing)
	}
}

// fakePrimary reports a fixed set of WAL senders. A real sender cannot be held between two reloads.
type fakePrimary struct {
	Primary
	senders []control.Sender
}

func (fakePrimary) Show(context.Context, string) (string, error) { return "new", nil }

func (fakePrimary) FlushedProbe(context.Context) (model.LSN, error) { return probe, nil }

func (fakePrimary) TerminateSender(context.Context, control.Sender) (bool, error) { return false, nil }

func (l fakePrimary) Observe(context.Context) (control.Observation, error) {
	return control.Observation{Senders: l.senders}, nil
}

// When d leaves the rule, b must flush the probe and d's sender must have loaded the new setting.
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
