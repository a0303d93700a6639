package node

import (
	"testing"
	"time"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/ha"
)

func TestStartedStandbyIsPolledQuicklyForAMoment(t *testing.T) {
	now := time.Hour
	a := &agent{node: &Node{Config: Config{Clock: func() time.Duration { return now }}}, launchedAt: now}
	v := ha.InstanceView{Leadership: model.Leadership{Phase: model.Steady, Serving: true, Primary: "aaaaaaaa"}}
	v.Postgres.State = ha.Starting
	if got := a.pollInterval(v); got != fastPoll {
		t.Errorf("after its start, a standby is polled every %s", got)
	}

	now += usualStartTime
	if got := a.pollInterval(v); got < ha.HeartbeatInterval {
		t.Errorf("in a long recovery, a standby is polled every %s", got)
	}
}

func TestWhoMayAwaitAChange(t *testing.T) {
	for name, c := range map[string]struct {
		l                model.Leadership
		primary, standby bool
	}{
		"steady":         {model.Leadership{Phase: model.Steady, Serving: true}, false, true},
		"new cluster":    {model.Leadership{Phase: model.Steady}, false, false},
		"election":       {model.Leadership{Phase: model.Recruiting}, false, true},
		"lease election": {model.Leadership{Phase: model.Recruiting, Mode: model.Lease}, false, false},
		"switchover":     {model.Leadership{Phase: model.Recruiting, Switchover: &model.Switchover{}}, false, false},
		"catch-up":       {model.Leadership{Phase: model.Recruiting, CatchUp: &model.CatchUp{}}, false, false},
		"promotion":      {model.Leadership{Phase: model.Promoting}, true, true},
		"restored store": {model.Leadership{Phase: model.Unknown}, false, false},
	} {
		if mayAwaitChange(&c.l, true) != c.primary || mayAwaitChange(&c.l, false) != c.standby {
			t.Errorf("%s: want %t for a primary and %t for a standby", name, c.primary, c.standby)
		}
	}
}
