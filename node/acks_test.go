package node

import (
	"testing"
	"time"

	"github.com/pgctl/pgctl/node/model"
)

// Commits wait for as many as are there to stay, whoever is leaving, moving or declared not to be waited for.
func TestRequiredAcks(t *testing.T) {
	for _, c := range []struct {
		name   string
		change func(*model.Cluster, []model.Instance, *fakeState)
		want   int
	}{
		{"three", func(*model.Cluster, []model.Instance, *fakeState) {}, 1},
		{"one of them is not waited for", func(c *model.Cluster, _ []model.Instance, _ *fakeState) {
			c.Spec.Tags = map[string]model.Tags{"shop-2": {NoSync: true}}
		}, 1},
		{"and that one leaves", func(c *model.Cluster, i []model.Instance, _ *fakeState) {
			c.Spec.Instances, i[2].Desired = 2, model.DesiredRemoved
			c.Spec.Tags = map[string]model.Tags{"shop-2": {NoSync: true}}
		}, 1},
		{"or is about to", func(c *model.Cluster, _ []model.Instance, _ *fakeState) {
			c.Spec.Instances = 2
			c.Spec.Tags = map[string]model.Tags{"shop-2": {NoSync: true}}
		}, 1},
		{"nobody else is to be there", func(c *model.Cluster, _ []model.Instance, _ *fakeState) { c.Spec.Instances = 1 }, 0},
		{"a strict one of four moves, and one has a delay", func(c *model.Cluster, _ []model.Instance, p *fakeState) {
			c.Spec.Instances, c.Spec.Durability.Strict, p.hosts[1].Drained = 4, true, true
			c.Spec.Tags = map[string]model.Tags{"shop-3": {Delay: time.Hour}}
			for at, name := range []string{"shop-3", "shop-4"} {
				p.instances = append(p.instances, model.Instance{Name: name, Cluster: "shop", Ordinal: 3 + at, Host: "of " + name, Incarnation: model.Incarnation(name), Desired: model.DesiredRunning})
			}
		}, 1},
		{"across data centers, one moves", func(c *model.Cluster, _ []model.Instance, p *fakeState) {
			c.Spec.Durability.AcrossDataCenters, p.hosts[2].Drained = true, true
			p.hosts = append(p.hosts, model.Host{Name: "four", DataCenter: "c"})
			p.instances = append(p.instances, model.Instance{Name: "shop-3", Cluster: "shop", Ordinal: 3, Host: "four", Incarnation: "dddddddd", Desired: model.DesiredRunning})
		}, 1},
	} {
		p := &newFixture(t).store.state
		for at, center := range []string{"a", "b", "c"} {
			p.hosts[at].DataCenter = center
		}
		c.change(&p.cluster, p.instances, p)
		if got := requiredAcks(p, p.cluster, p.instances, p.leadership); got != c.want {
			t.Errorf("%s: %d instead of %d", c.name, got, c.want)
		}
	}
}
