package control

import (
	"context"
	"time"
)

const (
	stallThreshold = 3 * time.Second
	sampleInterval = time.Second // through the processes
	idleTicks      = 15          // of a processor in that time, a hundredth of a second each: it looks a hundred times for more log
)

// Startup is what was seen of a server that starts.
type Startup struct {
	Asks bool // a WAL receiver is there

	pid         int
	segment     string // the segment of WAL that it has read last, or waits for
	ticks       uint64
	sampledAt   time.Duration
	idleSince   time.Duration // it has only waited
	busySamples int           // looks in a row at which it seemed to do something
}

// Starved is for how long a standby that starts has waited for more log; 0 below three seconds, and when it does not. It takes
// no sessions before it knows which transactions are open, and where the first record that lists them leaves some out (one
// with more than 64 subtransactions is among them), only later log can tell: ProcArrayApplyRecoveryInfo in
// storage/ipc/procarray.c. One that syncs its files, or replays, is none; nor is one that still recovers from a crash as a
// primary: stopped then, it would not have read its log to the end. now is of any clock that does not go back.
func (s *Startup) Starved(i *Instance, now time.Duration) time.Duration {
	pid, _, status, running := i.Processes.Find(i.PGData())
	if !running || status != "starting" || !exists(i.file(standbySignal)) {
		*s = Startup{}
		return 0
	}
	if pid != s.pid {
		*s = Startup{pid: pid, idleSince: now, sampledAt: now - sampleInterval}
	}
	if now-s.sampledAt >= sampleInterval {
		s.sample(i, now)
	}
	if waited := now - s.idleSince; waited >= stallThreshold {
		return waited
	}
	return 0
}

// sample takes note of a change at once, and of work only when it is seen twice: a processor may be short for a moment.
func (s *Startup) sample(i *Instance, now time.Duration) {
	read, ticks, hasReceiver := i.Processes.Recovering(i.PGData())
	control, err := i.ControlData(context.Background())
	switch {
	case err != nil || control.State != "in archive recovery" || read != "" && read != s.segment:
		s.idleSince, s.busySamples = now, 0
	case read == "" || ticks > s.ticks+idleTicks:
		if s.busySamples++; s.busySamples > 1 {
			s.idleSince = now
		}
	default:
		s.busySamples = 0
	}
	if s.sampledAt, s.Asks = now, hasReceiver; read != "" {
		s.segment, s.ticks = read, ticks
	}
}
