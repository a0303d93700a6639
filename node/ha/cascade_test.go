package ha_test

import (
	"testing"
	"time"

	"github.com/pgctl/pgctl/node/ha"
	"github.com/pgctl/pgctl/node/model"
)

// b streams from the primary, but its daemon is down and creates no slot for the cascading standby.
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
		{105, receiving, true}, // the receiver is then rejected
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
		t.Error("a rewound instance must not cascade")
	}
}
