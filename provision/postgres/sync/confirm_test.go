package sync

import (
	"context"
	"testing"
	"time"

	"github.com/pgctl/pgctl/node/model"
	"github.com/pgctl/pgctl/provision/postgres/control"
)

const probe = 100

func streams(name string, change func(*control.Sender)) control.Sender {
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
func TestJudge(t *testing.T) {
	const b, d = "pgctl.bbbbbbbb@3", "pgctl.dddddddd@3"
	change := Change{Acks: 1, Members: []string{b}, Joint: []model.Incarnation{"bbbbbbbb", "dddddddd"}}
	for what, c := range map[string]struct {
		sender          control.Sender
		follow, missing int
	}{
		"a member that has it":      {streams(b, nil), 0, 0},
		"written, not flushed":      {streams(b, func(s *control.Sender) { s.Flush-- }), 0, 1},
		"not answered":              {streams(b, func(s *control.Sender) { s.Write--; s.Flush-- }), 1, 1},
		"old priority":              {streams(b, func(s *control.Sender) { s.Priority = 0 }), 1, 0},
		"new process, not answered": {streams(b, func(s *control.Sender) { s.PID++; s.Write, s.Flush = 0, 0 }), 0, 1},
		"same pid, new process":     {streams(b, func(s *control.Sender) { s.Started = "2"; s.Write, s.Flush = 0, 0 }), 0, 1},
		"catches up":                {streams(b, func(s *control.Sender) { s.State = "catchup"; s.Write, s.Flush = 1, 1 }), 0, 1},
		"another role":              {streams(b, func(s *control.Sender) { s.Role = "app" }), 1, 1},
		"another slot":              {streams(b, func(s *control.Sender) { s.Slot = "x" }), 1, 1},
		"removed, still counted":    {streams(d, nil), 1, 1},
		"removed and following":     {streams(d, func(s *control.Sender) { s.Priority = 0 }), 0, 1},
		"another epoch's name":      {streams("pgctl.bbbbbbbb@2", nil), 1, 1},
		"a base backup":             {streams(b, func(s *control.Sender) { s.State = "backup"; s.Priority = 0 }), 0, 1},
		"a life of no rule":         {streams("pgctl.eeeeeeee@3", func(s *control.Sender) { s.Priority = 0 }), 0, 1},
		"somebody else":             {streams("walreceiver", nil), 0, 1},
	} {
		follow, missing := change.judge([]control.Sender{c.sender}, map[sender]bool{{7, "1.5"}: true}, probe)
		if len(follow) != c.follow || missing != c.missing {
			t.Errorf("%s: %d do not follow, %d are missing", what, len(follow), missing)
		}
	}
	twice := []control.Sender{streams(b, nil), streams(b, func(s *control.Sender) { s.PID++ })}
	change.Acks = 2
	if _, missing := change.judge(twice, nil, probe); missing != 1 {
		t.Errorf("one life counted twice: %d missing", missing)
	}
}

// still is a leader whose WAL senders stay as they are: no real one can be held between two reloads.
type still struct {
	Primary
	senders []control.Sender
}

func (still) Show(context.Context, string) (string, error)                  { return "new", nil }
func (still) FlushedProbe(context.Context) (model.LSN, error)               { return probe, nil }
func (still) TerminateSender(context.Context, control.Sender) (bool, error) { return false, nil }

func (l still) Observe(context.Context) (control.Observation, error) {
	return control.Observation{Senders: l.senders}, nil
}

// d leaves the rule. That b has the probe is needed, and is not enough while the sender of d goes by the old names.
func TestConfirmNeedsTheProbeAndEverySender(t *testing.T) {
	const b, d = "pgctl.bbbbbbbb@3", "pgctl.dddddddd@3"
	change := Change{
		Names: "new", Acks: 1, Members: []string{b}, Joint: []model.Incarnation{"bbbbbbbb", "dddddddd"},
		Set: func(context.Context, string) error { return nil },
	}
	for what, senders := range map[string][]control.Sender{
		"confirmed":         {streams(b, nil)},
		"b lacks the probe": {streams(b, func(s *control.Sender) { s.Flush-- })},
		"d still counts":    {streams(b, nil), streams(d, nil)},
	} {
		ctx, cancel := context.WithTimeout(t.Context(), 20*time.Millisecond)
		_, err := Confirm(ctx, still{senders: senders}, change)
		cancel()
		if (err == nil) != (what == "confirmed") {
			t.Errorf("%s: %v", what, err)
		}
	}
}
