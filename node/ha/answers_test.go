package ha_test

import (
	"testing"
	"time"

	"github.com/pgctl/pgctl/node/ha"
	"github.com/pgctl/pgctl/node/model"
)

// TestAnswers: a leader knows for how long its members have not answered, long before its WAL senders do, and
// whatever the members' clocks show.
func TestReplyTracker(t *testing.T) {
	v := ha.InstanceView{Self: model.Instance{Incarnation: "aaaaaaaa"}}
	v.Leadership = model.Leadership{Epoch: 2, Rule: model.SyncRule{Primary: "aaaaaaaa", Standbys: []model.Incarnation{"bbbbbbbb", "cccccccc", "dddddddd"}, Acks: 2}}
	senders := []ha.Sender{
		{Incarnation: "bbbbbbbb", Epoch: 2, Streaming: true, Replied: 7_000_000},
		{Incarnation: "cccccccc", Epoch: 2, Streaming: true, Replied: -5},
		{Incarnation: "dddddddd", Epoch: 1, Streaming: true, Replied: 1}, // under a name of the epoch before
	}
	now, answers := time.Hour, ha.Answers{}
	observe := func(after time.Duration, stamps ...int64) (least, most time.Duration) {
		now += after
		for i, stamp := range stamps {
			senders[i].Replied = stamp
		}
		return answers.Missing(&v, senders, now)
	}
	const pace = 300 * time.Millisecond
	for _, step := range []struct {
		what        string
		after       time.Duration
		heard       []int64
		least, most time.Duration
	}{
		{"at first: nobody knows", 0, nil, 0, time.Hour},
		{"both have answered since the last look", pace, []int64{7_000_300, 295}, 0, pace},
		{"one has, and one whose name does not count", pace, []int64{7_000_600, 295, 2}, pace, 2 * pace},
		{"the other has, too", pace, []int64{7_000_600, 900}, pace, 2 * pace},
		{"this host stood still: they may have answered before or until now", 20 * time.Second, []int64{7_000_900, 901}, 0, 20 * time.Second},
		{"nobody has", time.Second, nil, time.Second, 21 * time.Second},
	} {
		if least, most := observe(step.after, step.heard...); least != step.least || most != step.most {
			t.Errorf("%s: %s to %s, not %s to %s", step.what, least, most, step.least, step.most)
		}
	}
}
