package control

import (
	"context"
	"time"
)

const (
	stallThreshold = 3 * time.Second
	sampleInterval = time.Second // between scans of the process table
	idleTicks      = 15          // CPU ticks (10 ms) per sample that polling for WAL alone may use
)

// StartupMonitor detects a standby that cannot finish starting without more WAL. The zero value is ready to
// use.
type StartupMonitor struct {
	HasReceiver bool // a WAL receiver existed at the last sample

	pid         int
	segment     string // WAL segment last read or awaited
	ticks       uint64
	sampledAt   time.Duration
	idleSince   time.Duration // start of the current wait
	busySamples int           // consecutive samples that showed activity
}

// StalledFor returns how long a starting standby has been waiting for more WAL, or 0 if less than three
// seconds. now is a reading of any monotonic clock.
//
// A standby accepts no connections until it knows all running transactions. If one had more than 64
// subtransactions, only later WAL completes that list (fact P12; ProcArrayApplyRecoveryInfo in procarray.c).
// Syncing files and replaying do not count as stalled. Neither does a former primary's crash recovery: if
// stopped then, it would not have read its WAL to the end.
func (s *StartupMonitor) StalledFor(i *Instance, now time.Duration) time.Duration {
	pid, _, status, running := i.Processes.Find(i.PGData())
	if !running || status != "starting" || !i.Files().Exists(i.file(standbySignal)) {
		*s = StartupMonitor{}
		return 0
	}

	if pid != s.pid {
		*s = StartupMonitor{pid: pid, idleSince: now, sampledAt: now - sampleInterval}
	}
	if now-s.sampledAt >= sampleInterval {
		s.sample(i, now)
	}

	if waited := now - s.idleSince; waited >= stallThreshold {
		return waited
	}
	return 0
}

// sample restarts the wait immediately when the segment changes, but only after two samples of other
// activity, since one may be due to CPU contention.
func (s *StartupMonitor) sample(i *Instance, now time.Duration) {
	read, ticks, hasReceiver := i.Processes.RecoveryActivity(i.PGData())
	control, err := i.ControlData(context.Background())
	readsNewSegment := read != "" && read != s.segment
	switch {
	case err != nil || control.State != "in archive recovery" || readsNewSegment:
		s.idleSince = now
		s.busySamples = 0
	case read == "" || ticks > s.ticks+idleTicks:
		s.busySamples++
		if s.busySamples > 1 {
			s.idleSince = now
		}
	default:
		s.busySamples = 0
	}

	s.sampledAt = now
	s.HasReceiver = hasReceiver
	if read != "" {
		s.segment = read
		s.ticks = ticks
	}
}
