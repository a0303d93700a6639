package instance

import (
	"testing"
	"time"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/ha"
)

// a is the primary, b and c are standbys, and d is new.
func TestStandbyToCopy(t *testing.T) {
	type world struct {
		ha.InstanceView
		tags map[string]model.Tags
		live []api.LiveStatus
	}
	for name, c := range map[string]struct {
		centers, want string
		edit          func(*world)
	}{
		"one data center":          {"xxxx", "b", nil},
		"the near one":             {"xxyy", "c", nil},
		"only the primary is near": {"xyyx", "", nil},
		"nothing is near":          {"xxxy", "c", nil},
		"damaged": {"xxxx", "c", func(w *world) {
			w.Members[1].Scrub = &model.Scrub{Incarnation: "b", Damage: "!"}
		}},
		"delayed":             {"xxxx", "c", func(w *world) { w.tags["b"] = model.Tags{Delay: time.Hour} }},
		"behind":              {"xxxx", "c", func(w *world) { *w.live[1].LagBytes = maxSourceLag }},
		"silent":              {"xxxx", "c", func(w *world) { w.live[1].AgeMs = 60000 }},
		"on the old timeline": {"xxxx", "c", func(w *world) { w.live[1].Timeline = 1 }},
		"not streaming":       {"xxxx", "", func(w *world) { w.Source.Streaming = nil }},
		"a tag has chosen":    {"xxxx", "", func(w *world) { w.Source.Via = "c" }},
	} {
		w := world{tags: map[string]model.Tags{}}
		hosts := map[string]model.Host{}
		w.Leadership = model.Leadership{Phase: model.Steady, Primary: "a"}
		w.Source = &ha.Source{Incarnation: "a", Timeline: 2, Streaming: []model.Incarnation{"b", "c"}}
		for n, id := range []string{"a", "b", "c", "d"} {
			w.Self = model.Instance{Name: id, Host: id, Incarnation: model.Incarnation(id)}
			w.Members = append(w.Members, w.Self)
			hosts[id] = model.Host{Address: id, DataCenter: c.centers[n : n+1]}
			w.live = append(w.live, api.LiveStatus{
				Incarnation: w.Self.Incarnation, Open: true, Timeline: 2, LagBytes: new(int64),
			})
		}
		if c.edit != nil {
			c.edit(&w)
		}
		if got := standbyToCopy(&w.InstanceView, w.tags, hosts, w.live); got != c.want {
			t.Errorf("%s: %q, want %q", name, got, c.want)
		}
	}
}

func TestRunningCopyKeepsItsSource(t *testing.T) {
	v := ha.InstanceView{Source: &ha.Source{Address: "a", Port: 5432, Streaming: []model.Incarnation{"b"}}}
	hosts := map[string]model.Host{}
	for _, id := range []string{"a", "b", "c"} {
		v.Members = append(v.Members, model.Instance{Host: id, Incarnation: model.Incarnation(id)})
		hosts[id] = model.Host{Address: id}
	}
	for name, want := range map[string]string{"a 5432": "a", "b 5432": "b", "c 5432": "", "a 5433": "", "": ""} {
		if got := sourceInUse(&v, hosts, name); got != want {
			t.Errorf("a copy from %q goes on from %q, want %q", name, got, want)
		}
	}
}
