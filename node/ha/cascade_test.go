package ha_test

import (
	"testing"
	"time"

	"github.com/pgctl/pgctl/node/ha"
	"github.com/pgctl/pgctl/node/model"
)

// b streams from the leader, but its daemon is gone and makes no slot for who is declared to follow it.
func TestACascadeGoesRoundWhoGivesNothing(t *testing.T) {
	var c ha.Cascade
	dry, fed, around := ha.Server{Address: "b", AtEnd: true}, ha.Server{Address: "b", Receiver: "c"}, ha.Server{Address: "a", Receiver: "c"}
	v := ha.InstanceView{Source: &ha.Source{Streaming: []model.Incarnation{incarnation("b")}}}
	for _, look := range []struct {
		second int
		server ha.Server
		usable bool
	}{
		{100, dry, true},
		{105, fed, true}, // and is refused
		{109, dry, true},
		{111, dry, false},
		{170, around, false},
		{172, around, true},
		{173, fed, true},
		{300, fed, true},
		{301, dry, true},
	} {
		v.Server = look.server
		if got := c.Usable(&v, incarnation("b"), "b", time.Duration(look.second)*time.Second); got != look.usable {
			t.Errorf("second %d: usable is %t", look.second, got)
		}
	}
	if v.Local.Rewinding = 2; c.Usable(&v, incarnation("b"), "b", 302*time.Second) {
		t.Error("one that was rewound depends on a standby to become consistent")
	}
}
