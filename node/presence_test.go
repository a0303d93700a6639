package node

import (
	"testing"
	"time"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/model/voters"
)

// A heartbeat counts once, the daemon's own pause is not counted as silence, and a member without a host
// record is gone only after the timeout.
func TestPresence(t *testing.T) {
	state := fakeState{hosts: []model.Host{{Name: "one"}, {Name: "two"}}}
	members := []voters.Member{{Name: "one", Voter: true}, {Name: "removed", Voter: true}}
	p := presence{}
	now := boot
	step := func(after time.Duration, one uint64) {
		now += after
		p.update(now, state, members, map[string]uint64{"one": one, "two": 7})
	}
	if step(0, 1); p.hosts["one"].silent == 0 || p.due(now+presenceInterval-1) || !p.due(now+presenceInterval) {
		t.Errorf("unexpected state after the first sample: %+v", p)
	}
	step(presenceInterval, 2)
	step(presenceInterval, 3)
	one := p.hosts["one"]
	two := p.hosts["two"]
	if one.alive != 2*presenceInterval || one.silent != 0 || two.alive != 0 || two.silent < 2*presenceInterval {
		t.Errorf("want host one alive and host two silent: %+v", p.hosts)
	}
	view := voters.View{Timeout: time.Minute, Members: members}
	if v := p.addHosts(view, state); len(v.Hosts) != 3 || v.Members[1].Gone {
		t.Errorf("a member whose host is not known yet: %+v", v)
	}
	step(time.Hour, 3)
	if silent := p.hosts["one"].silent; silent > 2*presenceInterval {
		t.Errorf("a one-hour pause was counted as %v of silence", silent)
	}
	for range 12 {
		step(presenceInterval, 3)
	}
	if v := p.addHosts(view, state); len(v.Hosts) != 2 || !v.Members[1].Gone {
		t.Errorf("a member whose host was removed: %+v", v)
	}
}

// An older binary would drop the parts of the state that it does not know.
func TestOlderBinaryCannotBecomeServer(t *testing.T) {
	state := fakeState{hosts: []model.Host{
		{Name: "server", Server: true, Level: 1},
		{Name: "older"},
		{Name: "newer", Level: 2},
		{Name: "former", Server: true},
	}}
	for _, h := range (&presence{}).addHosts(voters.View{}, state).Hosts {
		if excluded := h.Policy == voters.Never; excluded != (h.Name == "older") {
			t.Errorf("%s: %q", h.Name, h.Policy)
		}
	}
}
