package refresh

import (
	"fmt"
	"strings"
	"testing"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/feature"
	"github.com/pgctl/pgctl/raftstore/fsm"
	"github.com/pgctl/pgctl/raftstore/storetest"
)

func production() *model.Cluster { return &model.Cluster{Name: "shop", Team: "pay"} }

// staging returns a copy of production that another team owns.
func staging() *model.Cluster {
	clone := model.Clone{Cluster: "shop", Mask: "update people set name = ''", Refresh: "0 4 * * *"}
	c := &model.Cluster{Name: "stg", Team: "dev", Spec: model.ClusterSpec{Instances: 1, Clone: clone}}
	c.Status.Data.Origin = &model.Origin{Clone: clone, Team: "pay"}
	return c
}

func TestOnlyCopiesAreRefreshed(t *testing.T) {
	for want, change := range map[string]func(c, source *model.Cluster){
		"<nil>":                   func(_, _ *model.Cluster) {},
		"not created as a copy":   func(c, _ *model.Cluster) { c.Status.Data.Origin = nil },
		"was not created":         func(c, _ *model.Cluster) { c.Status.Data.Origin.Clone.Cluster = c.Name },
		"created as":              func(c, _ *model.Cluster) { c.Status.Data.Origin.Passwords = "shop" },
		"passed to another team":  func(_, source *model.Cluster) { source.Team = "hr" },
		"does not exist":          func(_, source *model.Cluster) { source.Deleted = &model.Deletion{} },
		"has PostgreSQL":          func(_, source *model.Cluster) { source.Spec.Version = 18 },
		"has deletion protection": func(c, _ *model.Cluster) { c.Spec.DeletionProtection = true },
	} {
		c, source := staging(), production()
		change(c, source)
		if got := fmt.Sprint(checkRefresh(c, source)); !strings.Contains(got, want) {
			t.Errorf("got %s, want %s", got, want)
		}
	}
}

func TestMaskNeedsAccessToTheSource(t *testing.T) {
	store := storetest.New(t)
	if _, err := store.Apply(t.Context(), fsm.PutCluster{Cluster: *production()}); err != nil {
		t.Fatal(err)
	}

	for name, c := range map[string]struct {
		change  func(*model.ClusterSpec)
		guarded bool
	}{
		"size":      {func(s *model.ClusterSpec) { s.Instances = 2 }, false},
		"mask":      {func(s *model.ClusterSpec) { s.Clone.Mask = "" }, true},
		"its role":  {func(s *model.ClusterSpec) { s.Clone.MaskUser = "postgres" }, true},
		"databases": {func(s *model.ClusterSpec) { s.Databases = map[string]string{"empty": "app"} }, true},
		"schedule":  {func(s *model.ClusterSpec) { s.Clone.Refresh = "* * * * *" }, true},
	} {
		for team, hasAccess := range map[string]bool{"dev": false, "dev,pay": true} {
			p := &feature.Plan{State: store.State(), Current: staging(), Wanted: staging(), Caller: model.Caller{Team: team}}
			c.change(&p.Wanted.Spec)
			if _, err := checkManifest(p); (err != nil) != (c.guarded && !hasAccess) {
				t.Errorf("%s, by team %s: %v", name, team, err)
			}
		}
	}
}
