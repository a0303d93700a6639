package fsm

import (
	"fmt"
	"testing"

	"github.com/pgctl/pgctl/model"
)

func TestTeamLimits(t *testing.T) {
	m := newTestFSM(t)
	cluster := func(name, team string, instances int, size string) PutCluster {
		spec := model.ClusterSpec{Instances: instances, VolumeSize: size}
		return PutCluster{Cluster: model.Cluster{Name: name, Team: team, Spec: spec}}
	}
	limit := func(value string) { m.must(PutSetting{Key: SettingTeamLimits, Value: value}) }
	place := func(host string) SetInstances {
		return SetInstances{Cluster: "shop", Put: []model.Instance{{Name: "shop-0", Cluster: "shop", Host: host}}}
	}
	limit(`{"acme": {"instances": 5, "storage": "40Gi", "hosts": ["db1"]}, "*": {"instances": 1}}`)

	// Each of two concurrent plans fits, but not both.
	shop := cluster("shop", "acme", 3, "10Gi")
	blog := cluster("blog", "acme", 3, "1Gi")
	for _, put := range []PutCluster{shop, blog} {
		if err := m.state().CheckLimits(&put.Cluster); err != nil {
			t.Fatal(err)
		}
	}
	if err := m.state().CheckLimits(&blog.Cluster, shop.Cluster); model.CodeOf(err) != model.CodeRefused {
		t.Errorf("both in one plan: %v", err)
	}
	m.must(shop)
	if err := m.state().CheckLimits(&blog.Cluster, cluster("shop", "acme", 2, "10Gi").Cluster); err != nil {
		t.Errorf("after another cluster has shrunk: %v", err)
	}
	m.fails(model.CodeRefused, "spec.numberOfInstances", blog)
	m.fails(model.CodeRefused, "spec.volume.size", cluster("blog", "acme", 2, "6Gi"))
	m.fails(model.CodeRefused, "spec.volume.size", cluster("blog", "acme", 2, "999999999999999Ei"))
	m.fails(model.CodeRefused, "spec.volume.size", cluster("blog", "acme", 2, ""))
	m.fails(model.CodeRefused, "spec.volume.size", cluster("shop", "acme", 3, ""))
	m.must(cluster("blog", "acme", 2, "5Gi"))
	m.must(cluster("a", "one", 1, ""), cluster("b", "two", 1, ""), cluster("c", "", 9, ""))
	m.fails(model.CodeRefused, "spec.numberOfInstances", cluster("b", "one", 1, ""))

	m.fails(model.CodeRefused, "host", place("db2"))
	m.must(place("db1"))

	// Stopped and deleted clusters still hold data.
	m.must(cluster("shop", "acme", 0, "10Gi"), DeleteCluster{Name: "blog"})
	m.fails(model.CodeRefused, "spec.numberOfInstances", cluster("wiki", "acme", 3, "1Gi"))
	m.must(PurgeCluster{Name: "blog"}, cluster("wiki", "acme", 4, "1Gi"))

	// Lower limits block only growth.
	limit(`{"acme": {"instances": 0, "storage": "1Gi", "hostLabels": {"tier": "gold"}}}`)
	m.must(cluster("wiki", "acme", 4, "1Gi"), cluster("wiki", "acme", 3, "1Gi"))
	m.fails(model.CodeRefused, "spec.numberOfInstances", cluster("wiki", "acme", 4, "1Gi"))
	existing, _ := m.state().Instance("shop-0")
	m.must(SetInstances{Cluster: "shop", Put: []model.Instance{existing}})
}

// Without any setting, one team leaves half of the ports to the others.
func TestDefaultShareOfPorts(t *testing.T) {
	m := newTestFSM(t)
	of := func(team string, n int) PutCluster {
		return PutCluster{Cluster: model.Cluster{Name: fmt.Sprint(team, n), Team: team}}
	}
	m.must(PutSetting{Key: SettingPortLast, Value: "5441"})
	for n := range 5 {
		m.must(of("greedy", n))
	}
	m.fails(model.CodeRefused, "spec", of("greedy", 5))
	m.must(of("other", 0))
}

func TestTeamQuotas(t *testing.T) {
	m := newTestFSM(t)
	cluster := func(name string, instances int, r model.Resources) PutCluster {
		spec := model.ClusterSpec{Instances: instances, Resources: r}
		return PutCluster{Cluster: model.Cluster{Name: name, Team: "acme", Spec: spec}}
	}
	const cpu, memory = "spec.resources.requests.cpu", "spec.resources.requests.memory"
	small := model.Resources{CPURequest: 500, MemoryRequest: 1 << 30}
	m.must(cluster("old", 2, model.Resources{}))

	quotas := PutSetting{Key: SettingTeamLimits, Value: `{"*": {"cpu": 2, "memory": "4Gi"}}`}
	if LevelOf(quotas) != 2 || LevelOf(PutSetting{Key: SettingTeamLimits, Value: `{"*": {"instances": 2}}`}) != 1 {
		t.Error("exactly the quotas need level 2")
	}
	m.must(quotas, cluster("shop", 3, small))
	m.fails(model.CodeRefused, cpu, cluster("blog", 2, small))
	m.fails(model.CodeRefused, memory, cluster("blog", 1, model.Resources{CPURequest: 1, MemoryLimit: 2 << 30}))

	// Reserving nothing is no way out, but an older cluster that does can still be changed.
	m.fails(model.CodeRefused, cpu, cluster("blog", 1, model.Resources{}))
	m.fails(model.CodeRefused, memory, cluster("shop", 3, model.Resources{CPURequest: 500}))
	m.fails(model.CodeRefused, memory, cluster("shop", 2, model.Resources{CPURequest: 500}))
	m.fails(model.CodeRefused, cpu, cluster("old", 3, model.Resources{}))
	m.must(cluster("old", 1, model.Resources{}))

	// Lower quotas block only growth, and no recovery.
	m.must(PutSetting{Key: SettingTeamLimits, Value: `{"*": {"cpu": 0}}`}, cluster("shop", 2, small))
	m.must(ReserveAddresses{Reservation: model.Reservation{Cluster: "lost", Team: "acme", Port: 5500}})
	m.must(cluster("lost", 3, small))
	m.fails(model.CodeRefused, cpu, cluster("lost", 4, small))

	if u := m.state().TeamUsage()["acme"]; u.Instances != 6 || u.CPU != 2500 || u.Memory != 5<<30 {
		t.Errorf("the usage is %+v", u)
	}
}
