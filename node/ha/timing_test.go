package ha_test

import (
	"testing"
	"time"

	"github.com/pgctl/pgctl/node/ha"
	"github.com/pgctl/pgctl/node/model"
)

// TestPollInterval: a leader by lease has to see its end coming, whatever it does; others need not be looked at while they rest.
func TestPollInterval(t *testing.T) {
	lease := model.Leadership{Mode: model.Lease}
	if !lease.UsesLease() {
		t.Fatal("it does not go by leases")
	}
	for name, c := range map[string]struct {
		l       model.Leadership
		waiting time.Duration
		idle    time.Duration
		most    time.Duration
	}{
		"written to":     {model.Leadership{}, 0, 0, ha.Heartbeat},
		"at rest":        {model.Leadership{}, 0, time.Hour, ha.Fresh},
		"by lease":       {lease, 0, time.Hour, ha.LeaseStopMargin},
		"a commit waits": {model.Leadership{}, time.Second, time.Second, ha.Tick},
		"that, by lease": {lease, time.Second, time.Second, ha.Tick},
	} {
		if rest := ha.Rest(&ha.InstanceView{Leadership: c.l, Server: ha.Server{Waiting: c.waiting}}, c.idle); rest > c.most || rest < ha.Tick {
			t.Errorf("%s: it is looked at after %s, not %s at most", name, rest, c.most)
		}
	}
}
