package main

import (
	"fmt"

	"github.com/pgctl/pgctl/provision/gate"
)

// openGate makes the way to this host's servers where the host is a daemon's own; others may share this one's network.
func (d *daemon) openGate() {
	if isService() {
		d.gate = gate.Open(d.log)
	}
}

// gatekeeper lets clients through to the servers of a host, or turns them away: *gate.Gate, and in tests one that notes what it is told.
type gatekeeper interface {
	Shut(port int, hosts []string)
	Admit(port int)
}

// turnAway has clients go on to another host while this server is closed, or is about to end. Members get through.
func (s *localServer) turnAway(ends bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.members) == 0 {
		return // not known yet
	}
	open := s.runtimeConfig.Open && !ends
	if now := fmt.Sprint(open, s.cluster.Port, s.members); now != s.gated {
		s.gated = now
		if open {
			s.around.gate.Admit(s.cluster.Port)
		} else {
			s.around.gate.Shut(s.cluster.Port, s.members)
		}
	}
}
