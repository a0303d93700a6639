package incidents

import (
	"testing"
	"time"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/model"
)

func TestEstimates(t *testing.T) {
	serving := api.LiveStatus{Incarnation: "a", Role: api.RolePrimary, State: api.StateRunning, Open: true}
	stalled := serving
	stalled.StalledMs = time.Minute.Milliseconds()
	promoted := log{{At: second(699), Kind: model.EventPrimarySteady}}
	compared := model.EventDetails{Comparison: &model.Comparison{}}
	started := log{{At: second(699), Kind: model.EventPrimaryResumed, Details: compared}}
	falseAlarm := log{
		{At: second(698), Kind: model.EventPrimaryFailed},
		{At: second(699), Kind: model.EventPrimaryResumed},
	}
	created := log{
		{At: second(104), Kind: model.EventClusterCreated},
		{At: second(105), Kind: model.EventClusterOpened},
	}

	type report struct {
		at int
		api.LiveStatus
	}
	for name, c := range map[string]struct {
		heard      []report
		events     log
		startedAt  int // of the daemon, if it has read the mark
		from, want int // seconds; the blindness lasts from 100 to 700
	}{
		"only the daemons were stopped": {},
		"false alarm at their return":   {events: falseAlarm},
		"first report of a daemon":      {heard: []report{{600, api.LiveStatus{Incarnation: "a"}}, {601, serving}}},
		"loss of power":                 {events: started, from: 100, want: 600},
		"lost with the quorum":          {events: promoted, from: 100, want: 600},
		"lost after the quorum":         {heard: []report{{400, serving}}, events: promoted, from: 400, want: 300},
		"younger than the mark":         {events: append(created, promoted...), startedAt: 690, from: 105, want: 595},
		"promotion just before the daemon's restart": {
			events: log{{At: second(696), Kind: model.EventPrimarySteady}}, startedAt: 697,
		},
		"commits hung": {
			heard: []report{{200, serving}, {210, stalled}, {220, stalled}, {300, serving}, {400, serving}},
			from:  200, want: 100,
		},
	} {
		u := unseen{servedAt: 100 * time.Second, startedAt: time.Duration(c.startedAt) * time.Second}
		for _, r := range c.heard {
			u.hear([]api.LiveStatus{r.LiveStatus}, "a", time.Duration(r.at)*time.Second)
		}
		e, found := u.conclude(c.events, 700*time.Second, 700*time.Second, second(700))
		if found != (c.want > 0) {
			t.Errorf("%s: got %t, %+v", name, found, e)
		}
		if !found {
			continue
		}

		e.At = second(700)
		f := facts{now: second(9000), events: log{e}}
		all := f.incidents(defaultLimit)
		if len(all) != 1 || !all[0].Estimated || !all[0].Began.Equal(second(c.from)) || all[0].WaitMs != int64(c.want)*1000 {
			t.Errorf("%s: got %+v", name, all)
		}
	}
}
