package ha_test

import (
	"testing"
	"time"

	"github.com/pgctl/pgctl/node/ha"
	"github.com/pgctl/pgctl/node/model"
)

// b streams from the leader, but its daemon is gone and makes no slot for who is declared to follow it.
func TestCascadeBypassesStalledUpstream(t *testing.T) {
	var c ha.Cascade
	idle, receiving, bypassed := ha.Server{Address: "b", AtEnd: true}, ha.Server{Address: "b", Receiver: "c"}, ha.Server{Address: "a", Receiver: "c"}
	v := ha.InstanceView{Source: &ha.Source{Streaming: []model.Incarnation{incarnation("b")}}}
	for _, observe := range []struct {
		second int
		pg     ha.Server
		usable bool
	}{
		{100, idle, true},
		{105, receiving, true}, // and is refused
		{109, idle, true},
		{111, idle, false},
		{170, bypassed, false},
		{172, bypassed, true},
		{173, receiving, true},
		{300, receiving, true},
		{301, idle, true},
	} {
		v.Server = observe.pg
		if got := c.Usable(&v, incarnation("b"), "b", time.Duration(observe.second)*time.Second); got != observe.usable {
			t.Errorf("second %d: usable is %t", observe.second, got)
		}
	}
	if v.Local.Rewinding = 2; c.Usable(&v, incarnation("b"), "b", 302*time.Second) {
		t.Error("one that was rewound depends on a standby to become consistent")
	}
}
