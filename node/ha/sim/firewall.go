package sim

import (
	"time"

	"github.com/pgctl/pgctl/node/ha"
)

// raiseFirewall drops new connections to PostgreSQL on h for some time. If established is set, the replication
// connections to it break too.
func (w *World) raiseFirewall(h int, duration time.Duration, established bool) {
	if w.LinkFaults {
		w.breakLink(h, duration)
		return
	}

	w.hosts[h].firewallUntil = max(w.hosts[h].firewallUntil, w.now+duration)
	for i, c := range w.conns {
		if established && c.sending && int(c.up) == h {
			w.endSender(i)
		}
	}
}

func (w *World) firewalled(h int) bool { return w.hosts[h].firewallUntil > w.now }

// portProbes is an agent's knowledge of its port.
type portProbes struct {
	began     time.Duration // of the last probe
	suspected bool          // its first round has failed
	failure   string        // see ha.Report.PortError
}

// probePort mirrors node/ports.go. It is called once a second, which is about the time that a failing probe takes.
func (w *World) probePort(h int) {
	a := &w.hosts[h].agent
	p := &a.port
	interval := ha.PortProbeInterval(&w.localState(h).leadership, a.self.Incarnation, p.failure != "")
	switch {
	case a.observed.State != ha.Running:
		p.suspected = false
	case !p.suspected && w.now-p.began < interval:
	case !w.firewalled(h) || !w.hasPortChecker(h):
		*p = portProbes{began: w.now}
	case p.suspected:
		w.count("port unreachable")
		p.suspected = false
		p.failure = "its port does not answer"
	default:
		p.began = w.now
		p.suspected = true
	}
}

func (w *World) hasPortChecker(h int) bool {
	for other := range w.Instances {
		if other != h && w.running(other) && w.reaches(h, other) && w.reaches(other, h) {
			return true
		}
	}
	return false
}
