package ha_test

import (
	"testing"
	"time"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/ha"
)

// The primary writes one byte a second. Each standby is observed every second, and judged in the second five minutes.
func TestLagging(t *testing.T) {
	type positions func(now model.LSN) (received, replayed model.LSN)
	stuck := func(model.LSN) (_, _ model.LSN) { return 100, 100 }
	for name, c := range map[string]struct {
		at           positions
		disconnected bool
		noPrimary    bool
		want         bool
	}{
		"always a little behind": {at: func(n model.LSN) (_, _ model.LSN) { return n, n - 5 }},
		"always a minute behind": {at: func(n model.LSN) (_, _ model.LSN) { return n, n - 60 }, want: true},
		"blocked replay":         {at: func(n model.LSN) (_, _ model.LSN) { return n, 100 }, want: true},
		"caught up again":        {at: func(n model.LSN) (_, _ model.LSN) { return n, n / 390 * n }},
		"disconnected":           {at: stuck, disconnected: true, want: true},
		"primary is down":        {at: stuck, disconnected: true, noPrimary: true},
		"primary died within a record": {
			at: func(model.LSN) (_, _ model.LSN) { return 100, 90 }, disconnected: true, noPrimary: true,
		},
	} {
		var tracker ha.LagTracker
		for now := model.LSN(100); now < 700; now++ {
			o, primaryEnd := ha.Observation{PostgresStatus: ha.PostgresStatus{State: ha.Running}}, now
			if o.End.LSN, o.Replayed = c.at(now); !c.disconnected {
				o.Receiver = "b@1"
			} else if c.noPrimary {
				primaryEnd = 0
			}
			r := ha.Report{State: ha.Running, End: o.End, Replayed: o.Replayed, Upstream: o.Receiver}
			r.ReplayLag = tracker.Update(&o, time.Duration(now)*time.Second)
			if now >= 400 && r.Lagging(30*time.Second, primaryEnd) != c.want {
				t.Errorf("%s: at %d s, the lag is %s", name, now, r.ReplayLag)
				break
			}
		}
	}
}
