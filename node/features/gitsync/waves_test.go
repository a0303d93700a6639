package gitsync

import (
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/pgctl/pgctl/model"
)

func TestHowACommitProceeds(t *testing.T) {
	earlier := func(phase model.FleetPhase) model.FleetRollout {
		return model.FleetRollout{Name: "infra-1", Phase: phase, Waves: []model.Wave{
			{Clusters: []string{"a"}, Began: time.Unix(1, 0), Changed: map[string]time.Time{"a": time.Unix(2, 0)}},
			{Clusters: []string{"b", "c"}},
		}}
	}
	names := strings.Fields
	tests := []struct {
		name    string
		earlier model.FleetRollout
		commit  commitEffect
		want    commitPlan
	}{
		{
			name:   "one cluster",
			commit: commitEffect{touched: names("a b"), changed: names("a")},
			want:   commitPlan{urgent: names("a")},
		},
		{
			name:   "many",
			commit: commitEffect{touched: names("a b"), changed: names("a b")},
			want:   commitPlan{members: names("a b")},
		},
		{
			name: "one during a rollout", earlier: earlier(model.FleetRunning),
			commit: commitEffect{touched: names("c"), changed: names("c"), held: names("b")},
			want:   commitPlan{urgent: names("c")},
		},
		{
			name: "the revert of a halted one", earlier: earlier(model.FleetHalted),
			commit: commitEffect{touched: names("a b c"), changed: names("a")},
			want:   commitPlan{endsEarlier: true},
		},
		{
			name: "the revert of a paused one", earlier: earlier(model.FleetPaused),
			commit: commitEffect{touched: names("a b c"), changed: names("a")},
			want:   commitPlan{endsEarlier: true},
		},
		{
			name: "a correction", earlier: earlier(model.FleetHalted),
			commit: commitEffect{touched: names("a b c"), changed: names("a b c")},
			want:   commitPlan{endsEarlier: true, members: names("b c"), isPaused: true},
		},
		{
			name: "another one beside it", earlier: earlier(model.FleetHalted),
			commit: commitEffect{touched: names("x y"), changed: names("x y"), held: names("b c")},
			want:   commitPlan{endsEarlier: true, members: names("x y b c"), isPaused: true},
		},
	}
	for _, test := range tests {
		if got := test.commit.decide(&test.earlier); !reflect.DeepEqual(got, test.want) {
			t.Errorf("%s: got %+v, want %+v", test.name, got, test.want)
		}
	}
}
