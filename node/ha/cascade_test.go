package ha_test

import (
	"testing"
	"time"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/ha"
)

// b streams from the primary, but its daemon is down and creates no slot for the cascading standby.
func TestCascadeBypassesStalledUpstream(t *testing.T) {
	var c ha.CascadeTracker
	idle := ha.PostgresStatus{UpstreamAddress: "b", ReplayDone: true}
	receiving := ha.PostgresStatus{UpstreamAddress: "b", Receiver: "c"}
	bypassed := ha.PostgresStatus{UpstreamAddress: "a", Receiver: "c"}
	v := ha.InstanceView{Source: &ha.Source{Streaming: []model.Incarnation{incarnation("b")}}}
	for _, tc := range []struct {
		second int
		pg     ha.PostgresStatus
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
		v.Postgres = tc.pg
		if got := c.Usable(&v, incarnation("b"), "b", time.Duration(tc.second)*time.Second); got != tc.usable {
			t.Errorf("second %d: usable is %t", tc.second, got)
		}
	}
	if v.Local.RewindEpoch = 2; c.Usable(&v, incarnation("b"), "b", 302*time.Second) {
		t.Error("a rewound instance must not cascade")
	}
}
