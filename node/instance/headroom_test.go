package instance

import (
	"testing"

	"github.com/pgctl/pgctl/model"
)

func TestSmoothConnections(t *testing.T) {
	using := func(used int) (s model.Shortages) {
		use := model.ConnectionUse{Scope: model.ScopeRole, Used: used, Limit: 100}
		if use.Low() {
			s.Connections = use
		}
		return s
	}

	for name, test := range map[string]struct {
		recent        []int
		current, want int
	}{
		"a single peak":              {recent: []int{10, 10}, current: 95, want: 0},
		"low twice":                  {recent: []int{10, 93}, current: 95, want: 93},
		"exhausted at once":          {recent: []int{10, 10}, current: 100, want: 100},
		"clients are still arriving": {recent: []int{100, 99, 98}, current: 99, want: 100},
		"the clients have left":      {recent: []int{100, 100}, current: 10, want: 0},
	} {
		var recent []model.Shortages
		for _, used := range test.recent {
			recent = append(recent, using(used))
		}
		if got := smooth(recent, using(test.current)).Connections.Used; got != test.want {
			t.Errorf("%s: %d connections are reported, want %d", name, got, test.want)
		}
	}
}
