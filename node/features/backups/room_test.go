package backups

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/pgctl/pgctl/model"
)

// siteWith returns a serving cluster with a backup of 100 bytes, and an instance for each amount of available bytes.
// The first is the primary. The host of a negative amount does not answer.
func siteWith(available ...int64) restoreSite {
	s := restoreSite{cluster: &model.Cluster{Name: "shop"}, serving: true, size: 100, currentSize: 100}
	s.cluster.Spec.Instances = len(available)
	for n, bytes := range available {
		i := model.Instance{Name: fmt.Sprint("shop-", n), Host: fmt.Sprint("h", n)}
		s.places = append(s.places, place{Instance: i, room: room{Need: 110, Available: bytes}, answered: bytes >= 0})
	}
	s.primary = s.places[0].Instance
	return s
}

func TestPlanOfRestoreInPlace(t *testing.T) {
	strict := func(s *restoreSite) { s.cluster.Spec.Durability.Strict = true }
	held := func(s *restoreSite) { s.places[1].hold = "it is intact" }
	down := func(s *restoreSite) { s.serving = false }
	large := func(more ...func(*restoreSite)) func(*restoreSite) {
		return func(s *restoreSite) {
			s.size = leastRewritten
			s.currentSize = leastRewritten
			for n := range s.places {
				s.places[n].CopiesAll = true
				s.places[n].acknowledges = n > 0
			}
			for _, change := range more {
				change(s)
			}
		}
	}
	lagging := func(s *restoreSite) { s.places[2].acknowledges = false }
	reflinks := func(s *restoreSite) {
		for n := range s.places {
			s.places[n].CopiesAll = false
		}
	}
	distant := func(s *restoreSite) {
		s.cluster.Spec.Placement.PrimaryDataCenter = "near"
		s.places[2].dataCenter = "near"
		s.places[1].dataCenter = "far"
	}
	keepsAll := func(s *restoreSite) { s.keepsAll = true }
	three := func() restoreSite { return siteWith(200, 200, 200) }
	for _, c := range []struct {
		name       string
		site       restoreSite
		change     func(*restoreSite)
		useStandby bool
		want       string
	}{
		{name: "room everywhere", site: siteWith(200, 200), want: "new data on h0, h1 while"},
		{name: "none at the primary", site: siteWith(50, 200, 200), want: "fewer standbys: shop-0 is copied once you"},
		{name: "a lost host", site: siteWith(200, -1), want: "on one disk at first: shop-1 is copied once h1 answers"},
		{name: "a lost host in strict mode", site: siteWith(200, -1), change: strict, want: "could not commit"},
		{name: "no room", site: siteWith(50, 5, 50), want: "add --use-standby to rewrite the data of shop-2"},
		{name: "no room and no standby", site: siteWith(50), want: "nothing was changed; free up space"},
		{name: "no room and no primary", site: siteWith(50, 50), change: down, want: "nothing was changed; free up"},
		{name: "no primary", site: siteWith(200, 200), change: down, want: "down until it has been restored"},
		{name: "a standby's place", site: siteWith(50, 50), useStandby: true, want: "data of standby shop-1 on h1"},
		{name: "the only copy", site: siteWith(50, 50), change: down, useStandby: true, want: "may have the only copy"},
		{name: "the last intact one", site: siteWith(50, 50), change: held, useStandby: true, want: "shop-1 is kept"},
		{name: "small data", site: three(), want: "new data on h0, h1, h2 while"},
		{name: "large data", site: three(), change: large(), want: "standby shop-1 on h1"},
		{name: "it opens with a standby", site: three(), change: large(strict), want: "new data on h1, h2 while"},
		{name: "five instances", site: siteWith(200, 200, 200, 200, 200), change: large(), want: "on h1, h4, h3 while"},
		{name: "no target", site: three(), change: large(keepsAll), want: "new data on h0, h1, h2 while"},
		{name: "no target, five", site: siteWith(200, 200, 200, 200, 200), change: large(keepsAll), want: "standby shop-1"},
		{name: "the only standby", site: siteWith(200, 200), change: large(), want: "new data on h0, h1 while"},
		{name: "the only synchronous one", site: three(), change: large(lagging), want: "new data on h0, h1, h2 while"},
		{name: "reflinks", site: three(), change: large(reflinks), want: "new data on h0, h1, h2 while"},
		{name: "another data center", site: three(), change: large(distant), want: "standby shop-2 on h2"},
		{name: "one may be the last intact", site: three(), change: large(held), want: "standby shop-2 on h2"},
		{name: "no room for a standby", site: siteWith(50, 50, 50), change: large(), want: "add --use-standby"},
		{name: "a strict standby", site: siteWith(50, 50), change: strict, useStandby: true, want: "mode is strict"},
	} {
		if c.change != nil {
			c.change(&c.site)
		}

		l, err := c.site.layOut(c.useStandby)
		got := strings.Join(append(c.site.firstSteps(l), c.site.warnings(l)...), "\n")
		if err != nil {
			got = model.AsError(err).Message + "\n" + model.AsError(err).Hint
		}
		if !strings.Contains(got, c.want) {
			t.Errorf("%s: want %q in:\n%s", c.name, c.want, got)
		}
	}
}

func TestDecideBuilds(t *testing.T) {
	done := buildView{status: buildStatus{Backup: "b"}}
	failed := buildView{status: buildStatus{Failure: &model.Error{}}}
	lost := buildView{lost: true}
	for _, c := range []struct {
		name  string
		views []buildView
		fails bool
		ready int
	}{
		{"all are done", []buildView{done, done}, false, 2},
		{"a standby is busy", []buildView{done, {}}, false, 0},
		{"a standby is lost", []buildView{done, lost, done}, false, 2},
		{"a standby has failed", []buildView{{}, failed}, true, 0},
		{"the primary is lost", []buildView{lost, done}, true, 0},
	} {
		if d := decideBuilds(c.views, false); (d.failure != nil) != c.fails || len(d.ready) != c.ready {
			t.Errorf("%s: %+v", c.name, d)
		}
	}

	waiting := buildView{status: buildStatus{Waiting: true}}
	if d := decideBuilds([]buildView{waiting, done, waiting}, true); len(d.ready) != 3 {
		t.Errorf("before the stop, builds that wait are not ready: %+v", d)
	}
	if d := decideBuilds([]buildView{done, waiting}, false); d.awaited == nil {
		t.Errorf("after the stop, a build that waits is ready: %+v", d)
	}
	if d := decideBuilds([]buildView{done}, true); d.failure == nil {
		t.Errorf("a primary that has ended before the stop is accepted: %+v", d)
	}
}

func TestRestoreGivesItsStandbyBackForAFailover(t *testing.T) {
	for _, c := range []struct {
		name              string
		pending           model.PendingRestore
		isVacated, isOpen bool
		want              bool
	}{
		{name: "a primary serves", pending: model.PendingRestore{Vacated: "a", End: 1}, isOpen: true},
		{name: "no standby is taken", pending: model.PendingRestore{End: 1}},
		{name: "it can end without a primary", pending: model.PendingRestore{Vacated: "a"}, isVacated: true},
		{name: "the standby has yet to go", pending: model.PendingRestore{Vacated: "a"}, want: true},
		{name: "it needs the last commits", pending: model.PendingRestore{Vacated: "a", End: 1}, isVacated: true, want: true},
	} {
		var w restoreWatch
		atOnce := w.holdsUpPrimary(&c.pending, c.isVacated, c.isOpen, time.Minute)
		if later := w.holdsUpPrimary(&c.pending, c.isVacated, c.isOpen, 2*time.Minute); atOnce || later != c.want {
			t.Errorf("%s: gives up at once: %t; later: %t", c.name, atOnce, later)
		}
	}
}
