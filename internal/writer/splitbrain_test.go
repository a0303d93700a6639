package writer

import (
	"strings"
	"testing"
	"time"
)

func TestSplitBrainDetection(t *testing.T) {
	t.Parallel()
	at := func(sent, got int, address, timeline string) ack {
		return ack{
			id: int64(sent), instance: address, timeline: timeline,
			sent: time.Duration(sent) * time.Second, received: time.Duration(got) * time.Second,
		}
	}
	for name, c := range map[string]struct {
		acks []ack
		want string
	}{
		"successive primaries": {acks: []ack{
			at(1, 2, "a", "00000001"), at(3, 4, "b", "00000002"), at(5, 6, "a", "00000003"), at(7, 8, "a", "00000003"),
		}},
		"late acknowledgement": {acks: []ack{at(1, 9, "a", "00000001"), at(3, 4, "b", "00000002")}},
		"old primary keeps writing": {
			acks: []ack{at(1, 2, "a", "00000001"), at(3, 4, "b", "00000002"), at(5, 6, "a", "00000001")},
			want: "row 5 on timeline 00000001",
		},
		"recorded out of order": {
			acks: []ack{at(5, 6, "a", "00000001"), at(3, 4, "b", "00000002")},
			want: "row 5 on timeline 00000001",
		},
		"shared timeline": {
			acks: []ack{at(1, 2, "a", "00000002"), at(3, 4, "b", "00000002")},
			want: "[a b] all wrote on timeline 00000002",
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			var journal strings.Builder
			w := &Writer{config: Config{Journal: &journal}, timelines: map[string]*timelineAcks{}}
			for _, a := range c.acks {
				w.recordOutcome(a, true)
			}
			// recordOutcome uses the real clock; record again with the test's times.
			w.timelines = map[string]*timelineAcks{}
			for _, a := range c.acks {
				w.recordAck(a)
			}
			found := strings.Join(w.Report().SplitBrain, "; ")
			if (c.want == "") != (found == "") || !strings.Contains(found, c.want) {
				t.Errorf("%q", found)
			}
			if lines := strings.Count(journal.String(), "\n"); lines != 2*len(c.acks) {
				t.Errorf("%d lines in the journal", lines)
			}
		})
	}
}
