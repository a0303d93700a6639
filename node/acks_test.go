package node

import (
	"testing"
	"time"

	"github.com/pgctl/pgctl/model"
)

// Leaving, moving and asynchronous-only instances do not count toward the required acknowledgments.
func TestRequiredAcks(t *testing.T) {
	for _, c := range []struct {
		name   string
		change func(*model.Cluster, []model.Instance, *fakeState)
		want   int
	}{
		{"three", func(*model.Cluster, []model.Instance, *fakeState) {}, 1},
		{"one noSync standby", func(c *model.Cluster, _ []model.Instance, _ *fakeState) {
			c.Spec.Tags = map[string]model.Tags{"shop-2": {NoSync: true}}
		}, 1},
		{"noSync standby is being removed", func(c *model.Cluster, i []model.Instance, _ *fakeState) {
			c.Spec.Instances = 2
			i[2].Desired = model.DesiredRemoved
			c.Spec.Tags = map[string]model.Tags{"shop-2": {NoSync: true}}
		}, 1},
		{"noSync standby is surplus", func(c *model.Cluster, _ []model.Instance, _ *fakeState) {
			c.Spec.Instances = 2
			c.Spec.Tags = map[string]model.Tags{"shop-2": {NoSync: true}}
		}, 1},
		{"scaled down to one", func(c *model.Cluster, _ []model.Instance, _ *fakeState) { c.Spec.Instances = 1 }, 0},
		{"strict, one of four moving, one delayed", func(c *model.Cluster, _ []model.Instance, p *fakeState) {
			c.Spec.Instances = 4
			c.Spec.Durability.Strict = true
			p.hosts[1].Drained = true
			c.Spec.Tags = map[string]model.Tags{"shop-3": {Delay: time.Hour}}
			for at, name := range []string{"shop-3", "shop-4"} {
				p.instances = append(p.instances, model.Instance{
					Name: name, Cluster: "shop", Ordinal: 3 + at, Host: "of " + name,
					Incarnation: model.Incarnation(name), Desired: model.DesiredRunning,
				})
			}
		}, 1},
		{"across data centers, one moves", func(c *model.Cluster, _ []model.Instance, p *fakeState) {
			c.Spec.Durability.AcrossDataCenters = true
			p.hosts[2].Drained = true
			p.hosts = append(p.hosts, model.Host{Name: "four", DataCenter: "c"})
			p.instances = append(p.instances, model.Instance{
				Name: "shop-3", Cluster: "shop", Ordinal: 3, Host: "four", Incarnation: "dddddddd",
				Desired: model.DesiredRunning,
			})
		}, 1},
	} {
		p := &newFixture(t).store.state
		for at, center := range []string{"a", "b", "c"} {
			p.hosts[at].DataCenter = center
		}
		c.change(&p.cluster, p.instances, p)
		if got := requiredAcks(p, p.cluster, p.instances, p.leadership); got != c.want {
			t.Errorf("%s: got %d, want %d", c.name, got, c.want)
		}
	}
}
