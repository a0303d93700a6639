package instance

import (
	"fmt"
)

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
			s.deps.Gate.Admit(s.cluster.Port)
		} else {
			s.deps.Gate.Shut(s.cluster.Port, s.members)
		}
	}
}
