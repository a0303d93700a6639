package problems

import (
	"fmt"
	"slices"
	"testing"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/model"
)

func TestProblemEvents(t *testing.T) {
	type checks = []api.ClusterStatus
	found := func(level api.Level, times int) checks {
		severities := map[api.Level]model.Severity{
			api.LevelDown: model.SeverityError, api.LevelDegraded: model.SeverityWarning, api.LevelCreating: model.SeverityInfo,
		}
		p := api.Problem{Code: "x", Level: level, Severity: severities[level]}
		return slices.Repeat(checks{{Health: level, Problems: []api.Problem{p, p}}}, times)
	}
	down := func(times int) checks { return found(api.LevelDown, times) }
	degraded := func(times int) checks { return found(api.LevelDegraded, times) }
	healthy := func(times int) checks { return make(checks, times) }

	began := model.Event{Kind: model.EventProblemBegan, Code: "x", Severity: model.SeverityError}
	ended := model.Event{Kind: model.EventProblemEnded, Code: "x"}
	onHost := api.Problem{Code: "x", Severity: model.SeverityError, Host: "db2"}
	forged := began
	forged.Host = "agent"

	for name, test := range map[string]struct {
		log    []model.Event
		checks checks
		want   []string // each begins with the number of the check
	}{
		"brief problems": {checks: slices.Concat(down(1), degraded(6), down(1), healthy(1), degraded(6), healthy(20))},
		"a lasting problem": {
			checks: slices.Concat(degraded(20), healthy(20)),
			want:   []string{"7 problem.began x warning", "27 problem.ended x info"},
		},
		"flapping": {
			checks: slices.Repeat(slices.Concat(down(2), healthy(6)), 5),
			want:   []string{"2 problem.began x error"},
		},
		"worse, then better": {
			checks: slices.Concat(found(api.LevelCreating, 7), down(2), degraded(20)),
			want:   []string{"7 problem.began x info", "9 problem.began x error"},
		},
		"a new Raft leader": {
			log:    []model.Event{began},
			checks: slices.Concat(slices.Repeat(checks{{NoHeartbeats: true}}, 10), down(10), healthy(7)),
			want:   []string{"27 problem.ended x info"},
		},
		"a second host": {
			log:    []model.Event{began},
			checks: slices.Repeat(checks{{Problems: []api.Problem{down(1)[0].Problems[0], onHost}}}, 3),
			want:   []string{"2 problem.began x error"},
		},
		"a relapse":        {log: []model.Event{began, ended}, checks: down(2), want: []string{"2 problem.began x error"}},
		"an agent's event": {log: []model.Event{forged}, checks: down(2), want: []string{"2 problem.began x error"}},
	} {
		tracker := newProblemTracker(test.log)
		var got []string
		for n, status := range test.checks {
			for _, e := range tracker.update(status) {
				got = append(got, fmt.Sprintf("%d %s %s %s", n+1, e.Kind, e.Code, e.Severity))
			}
		}
		if !slices.Equal(got, test.want) {
			t.Errorf("%s: got %q, want %q", name, got, test.want)
		}
	}
}
