package node

import (
	"testing"

	"github.com/pgctl/pgctl/node/ha"
	"github.com/pgctl/pgctl/node/model"
)

// A leader has failed, and nobody may replace it. The standbys have the only data that can be read.
func TestNobodysDataGoesWhileTheLeaderIsDown(t *testing.T) {
	i := install(t)
	l := &i.group.now.leadership
	l.Mode, l.NextMode, l.Paused, l.Rule = model.Lease, model.Lease, true, model.SyncRule{Primary: "aaaaaaaa", Version: 1}
	i.group.now.cluster.Spec.Durability.Mode, i.group.now.cluster.Spec.Instances = model.Lease, 2
	i.group.now.instances[1].Reinit = true
	goes := func() bool {
		return i.group.now.instances[1].Incarnation != "bbbbbbbb" || i.group.now.instances[2].Desired == model.DesiredRemoved
	}
	for range 10 {
		i.hear(0, ha.Report{State: ha.Down, Failed: "its disk cannot be read"})
		i.hear(1, ha.Report{})
		i.hear(2, ha.Report{})
		if i.round(); goes() {
			t.Fatalf("%+v", i.group.now.instances)
		}
	}
	for range 10 {
		i.everybody()
		i.round()
	}
	if !goes() {
		t.Error("the leader is back, and what was ordered does not happen")
	}
}
