package leftovers

import (
	"slices"
	"strings"
	"testing"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/instance"
)

func afterReinit() *inventory {
	old := instance.Leftover{Kind: api.LeftoverReinitialized, Path: "/old", Instance: "shop-1", Incarnation: "oldoldol"}
	return &inventory{
		found:      []directory{{Leftover: old, Host: "db2"}},
		cluster:    model.Cluster{Name: "shop", Spec: model.ClusterSpec{Instances: 2}},
		leadership: model.Leadership{Phase: model.Steady, Rule: model.SyncRule{Primary: "aaaaaaaa"}},
		live: []api.LiveStatus{
			{Instance: "shop-0", Incarnation: "aaaaaaaa", State: api.StateRunning},
			{Instance: "shop-1", Incarnation: "bbbbbbbb", State: api.StateRunning},
		},
	}
}

func TestRefusals(t *testing.T) {
	for name, c := range map[string]struct {
		change func(*inventory)
		want   string
	}{
		"healthy":        {func(*inventory) {}, ""},
		"host objects":   {func(v *inventory) { v.found[0].Refusal = "in use" }, "in use"},
		"silent primary": {func(v *inventory) { v.live[0].AgeMs = 60_000 }, "last copy"},
		"failed primary": {func(v *inventory) { v.live[0].State = api.StateFailed }, "last copy"},
		"restored store": {func(v *inventory) { v.leadership.Phase = model.Unknown }, "last copy"},
		"restore":        {func(v *inventory) { v.cluster.Status.Restore = &model.PendingRestore{} }, "a restore"},
		"copy":           {func(v *inventory) { v.live[1].State = api.StateCreating }, "being copied"},
		"other path":     {func(v *inventory) { v.found[0].Path = "/new" }, "no reachable host"},
		"copy without room": {func(v *inventory) {
			v.live[1].State = api.StateCreating
			v.live[1].LastError = "no space"
		}, ""},
		"full primary": {func(v *inventory) {
			v.live[0].State = api.StateFailed
			v.live[0].DiskFull = true
		}, ""},
	} {
		v := afterReinit()
		id := v.plans()[0].ID
		c.change(v)
		_, err := v.choose(id)
		if (err == nil) != (c.want == "") || (err != nil && !strings.Contains(err.Error(), c.want)) {
			t.Errorf("%s: got %v, want %q", name, err, c.want)
		}
	}
}

func TestReplacedDataGoesAsAWhole(t *testing.T) {
	v := afterReinit()
	v.silent = []string{"db3"}
	v.cluster.Status.Replaced = []model.Generation{{Instances: []model.Instance{
		{Name: "shop-1", Host: "db2", Incarnation: "oldoldol"}, {Name: "shop-2", Host: "db3", Incarnation: "awayaway"},
	}}}

	all := v.plans()
	want := []model.Incarnation{"oldoldol", "awayaway"}
	if len(all) != 1 || len(all[0].Directories) != 2 || !slices.Equal(all[0].discard, want) {
		t.Errorf("got %+v", all)
	}
}
