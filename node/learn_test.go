package node

import (
	"slices"
	"testing"
	"time"

	"github.com/pgctl/pgctl/node/ha"
	"github.com/pgctl/pgctl/node/model"
)

// TestAFalseFailoverIsRemembered: the leader's host was not heard and its commits went through until its members
// were taken from it; from then on it takes a longer silence to depose a leader there, and an event says so. One
// that was cut off from its members too teaches nothing.
func TestAFalseFailoverIsRemembered(t *testing.T) {
	in := install(t)
	in.hear(0, ha.Report{Primary: true, Open: true})
	for range 20 {
		in.node.Observer.tick(in.node.Observer.heard.Clock() + ha.Tick)
	}
	in.group.mu.Lock()
	in.group.now.leadership.Epoch, in.group.now.leadership.Primary = 2, "bbbbbbbb"
	in.group.mu.Unlock()
	in.beat += 7
	in.hear(0, ha.Report{Primary: true, Open: true, Unacked: 500 * time.Millisecond})
	in.c.learn(t.Context(), hostGroup{in.group}.State())
	in.c.working.Wait()
	host, _ := in.group.State().Host("one")
	if host.DetectionTimeout != 3*time.Second {
		t.Errorf("%s of silence mean failure", host.DetectionTimeout)
	}
	v := in.c.view(in.group.State(), in.group.now.cluster, slices.Collect(in.group.State().Instances(in.group.now.cluster.Name)), in.group.now.leadership, ha.NewMemory(0))
	if m := find(v.Members, model.Incarnation("aaaaaaaa")); m.Detect != 3*time.Second {
		t.Errorf("decisions are made with %s", m.Detect)
	}
}
