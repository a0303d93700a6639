package ha_test

import (
	"testing"
	"time"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/ha"
)

// A primary detects missing replies before its WAL senders do, regardless of the standbys' clocks.
func TestReplyTracker(t *testing.T) {
	v := ha.InstanceView{Self: model.Instance{Incarnation: "aaaaaaaa"}}
	v.Leadership = model.Leadership{
		Epoch: 2,
		Rule: model.SyncRule{
			Primary:  "aaaaaaaa",
			Standbys: []model.Incarnation{"bbbbbbbb", "cccccccc", "dddddddd"},
			Acks:     2,
		},
	}
	senders := []ha.WALSender{
		{Incarnation: "bbbbbbbb", Epoch: 2, Streaming: true, ReplyTime: 7_000_000},
		{Incarnation: "cccccccc", Epoch: 2, Streaming: true, ReplyTime: -5},
		{Incarnation: "dddddddd", Epoch: 1, Streaming: true, ReplyTime: 1}, // previous epoch
	}
	now, answers := time.Hour, ha.ReplyTracker{}
	observe := func(after time.Duration, stamps ...int64) (least, most time.Duration) {
		now += after
		for i, stamp := range stamps {
			senders[i].ReplyTime = stamp
		}
		return answers.Update(&v, &ha.Observation{Senders: senders}, now)
	}
	const pace = 300 * time.Millisecond
	for _, step := range []struct {
		what        string
		after       time.Duration
		heard       []int64
		least, most time.Duration
	}{
		{"first observation", 0, nil, 0, time.Hour},
		{"both replied", pace, []int64{7_000_300, 295}, 0, pace},
		{"one replied, plus one from an old epoch", pace, []int64{7_000_600, 295, 2}, pace, 2 * pace},
		{"the other replied", pace, []int64{7_000_600, 900}, pace, 2 * pace},
		{"host was paused", 20 * time.Second, []int64{7_000_900, 901}, 0, 20 * time.Second},
		{"no replies", time.Second, nil, time.Second, 21 * time.Second},
	} {
		if least, most := observe(step.after, step.heard...); least != step.least || most != step.most {
			t.Errorf("%s: got %s to %s, want %s to %s", step.what, least, most, step.least, step.most)
		}
	}
	now += 5 * time.Second
	answers.Update(&v, &ha.Observation{Senders: senders, Reused: true}, now)
	if _, most := observe(pace, 7_001_000, 902); most != 5*time.Second+pace {
		t.Errorf("after a reused observation, replies are at most %s old; want the time since the last query", most)
	}
}
