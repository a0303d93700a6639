package node

import (
	"testing"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/ha"
)

func TestRoleOf(t *testing.T) {
	for _, c := range []struct {
		name          string
		lock          model.Incarnation
		postgres      ha.PostgresStatus
		primary, open bool
	}{
		{"primary", "self", ha.PostgresStatus{State: ha.Running, Primary: true, Open: true}, true, true},
		{"closed primary", "self", ha.PostgresStatus{State: ha.Running, Primary: true}, true, false},
		{"opening", "self", ha.PostgresStatus{State: ha.Running, Primary: true, Open: true, Opening: true}, true, false},
		{"deposed primary", "other", ha.PostgresStatus{State: ha.Running, Primary: true, Open: true}, false, false},
		{"standby", "other", ha.PostgresStatus{State: ha.Running, Open: true}, false, true},
		{"stopped standby", "other", ha.PostgresStatus{State: ha.Down, Open: true}, false, false},
	} {
		got := roleOf(&ha.InstanceView{
			Self: model.Instance{Incarnation: "self"}, Leadership: model.Leadership{Primary: c.lock}, Postgres: c.postgres,
		})
		if got.Primary != c.primary || got.Open != c.open {
			t.Errorf("%s: got %+v, want primary %v and open %v", c.name, got, c.primary, c.open)
		}
	}
}

func TestOldPrimaryKeepsItsRoleWhileASwitchoverIsPrepared(t *testing.T) {
	got := roleOf(&ha.InstanceView{
		Self:       model.Instance{Incarnation: "self"},
		Leadership: model.Leadership{Phase: model.Recruiting, Switchover: &model.Switchover{From: "self"}},
		Postgres:   ha.PostgresStatus{State: ha.Running, Primary: true, Open: true},
	})
	if !got.Primary || !got.Open {
		t.Errorf("got %+v, want an open primary", got)
	}
}

func TestRoleSubscribersSeeOnlyChanges(t *testing.T) {
	var table roleTable
	standby := Role{Cluster: "shop", Instance: "shop-1", Open: true}
	table.set(standby)
	before, changed := table.watch()
	table.set(standby)
	select {
	case <-changed:
		t.Fatal("an unchanged role woke the subscriber")
	default:
	}
	table.set(Role{Cluster: "shop", Instance: "shop-1", Primary: true})
	table.remove("shop-1") // must not wait for the subscriber
	<-changed
	if after, _ := table.watch(); len(after) != 0 || before["shop-1"] != standby {
		t.Errorf("got %v before and %v after the removal", before, after)
	}
}
