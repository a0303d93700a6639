package sim

import (
	"fmt"

	"github.com/pgctl/pgctl/node/ha"
)

// Dump describes the current state: one line for the leadership, each host and each replication connection.
func (w *World) Dump() []string {
	now := w.raft.latest()
	lines := []string{fmt.Sprintf("leadership %s epoch %d, primary %q, rule %s, switchover %+v, version %d",
		now.leadership.Phase, now.leadership.Epoch, now.leadership.Primary, ruleText(now.leadership),
		now.leadership.Switchover, w.raft.last())}
	for h := range w.hosts {
		x := &w.hosts[h]
		p, a := &x.pg, &x.agent
		line := fmt.Sprintf("host %d: up %v daemon %v ready %v applied %d", h, x.up, x.daemon, x.ready, x.applied)
		if h < w.Instances {
			local := &x.disk.local
			line += fmt.Sprintf("; incarnation %s data %v %s primary %v open %v",
				now.incarnation(h), p.exists, p.state, p.primary, p.conf.open)
			line += fmt.Sprintf(" at %s flushed %d replayed %d of %d, conf %+v detached %v receiver %d",
				p.wal.position(p.wal.end()), p.flushed, p.replayed, p.wal.end(), p.conf, p.detached, w.receiverOf(h))
			line += fmt.Sprintf("; promise %d max timeline %d rewind epoch %d",
				local.Promise, local.MaxTimeline, local.RewindEpoch)
			line += fmt.Sprintf("; action %q stage %d, error %q lost %q",
				currentAction(a), a.op.stage, a.lastError, a.lostReason)
		}
		lines = append(lines, line)
	}
	for _, c := range w.conns {
		if c.sending || c.receiving {
			lines = append(lines, fmt.Sprintf(
				"connection %d from %d to %d: %s@%d sending %v receiving %v streaming %v diverged %v flushed %d",
				c.id, c.up, c.down, c.incarnation, c.epoch, c.sending, c.receiving, c.streaming, c.diverged, c.flushed))
		}
	}
	return lines
}

func currentAction(a *agent) ha.Action {
	if a.op.active {
		return a.op.step.Action
	}
	return ""
}
