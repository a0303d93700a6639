package health_test

import (
	"testing"
	"time"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/health"
	"github.com/pgctl/pgctl/node/health/healthtest"
)

func TestCauseOfAnOutageComesFirst(t *testing.T) {
	for want, change := range map[model.ProblemCode]func(*health.View){
		"catalog-locked": func(v *health.View) {
			v.Live[0].State = api.StateStarting
			v.Live[0].Access.Lock = model.CatalogLock{Catalog: "pg_authid", WaitedMs: 2000}
			v.Live[0].Access.ProbeError = "sorry, too many clients already"
		},
		"primary-read-only":    func(v *health.View) { v.Live[0].Access.ReadOnly.Origin = "ALTER SYSTEM" },
		"logins-failing":       func(v *health.View) { v.Live[0].Access.ProbeError = "could not open file" },
		"logins-slow":          func(v *health.View) { v.Live[0].Access.Queued = true },
		"primary-unresponsive": func(v *health.View) { v.Live[0].Access.Unanswered = true },
		"commits-blocked":      func(v *health.View) { v.Live[0].CommitWaitMs = 2500 },
		"quorum-lost": func(v *health.View) {
			healthtest.StopHeartbeats(v, 2, 3)
			v.SilentMajority = []string{"db2", "db3"}
		},
	} {
		v := healthtest.Healthy(3)
		change(&v)
		got := healthtest.Status(t, v)
		if got.Health != api.LevelDown || got.Problems[0].Code != want {
			t.Errorf("%s: got %+v", want, got.Problems)
		}
	}
}

func TestSwitchoverIsActivityUntilItTakesTooLong(t *testing.T) {
	promoting := func(v *health.View) { v.Leadership.Phase = model.Promoting }
	rejoining := func(v *health.View) { v.Live[1].State = api.StateStopped }
	for name, test := range map[string]struct {
		change func(*health.View)
		age    time.Duration
		want   api.Level
	}{
		"promotion":      {promoting, time.Second, api.LevelHealthy},
		"slow promotion": {promoting, 9 * time.Second, api.LevelDown},
		"rejoin":         {rejoining, 9 * time.Second, api.LevelHealthy},
		"slow rejoin":    {rejoining, time.Minute, api.LevelDegraded},
		"failed rejoin":  {func(v *health.View) { v.Live[1].Problem = "crashed" }, time.Second, api.LevelDegraded},
	} {
		v := healthtest.Healthy(3)
		record := model.TimelineRecord{Epoch: v.Leadership.Epoch, CleanShutdown: true, At: v.Now}
		v.Leadership.History = append(v.Leadership.History, record)
		v.Now = v.Now.Add(test.age)
		test.change(&v)

		got := healthtest.Status(t, v)
		outstanding, _ := got.Outstanding(false)
		if got.Health != test.want || got.Settled() || outstanding == "" {
			t.Errorf("%s: got %+v", name, got)
		}
	}
}
