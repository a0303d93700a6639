package control

import (
	"path/filepath"
	"slices"
	"time"

	"github.com/pgctl/pgctl/postgres/wal"
	"github.com/pgctl/pgctl/system/process"
)

// ActivityMark changes when an instance writes or receives WAL, and whenever its postmaster runs: when a process
// starts or exits, and on a reload or any other signal. That of a closed primary also changes when a standby replies.
// Marks are comparable.
type ActivityMark struct {
	postmasterCPU time.Duration
	segment       string        // the one that receives the next WAL
	modified      int64         // its modification time, in Unix nanoseconds
	sendersCPU    time.Duration // only of a closed primary
}

// ActivityMark returns the current mark of an instance that was last observed as o. It reads no data file and
// does not involve PostgreSQL. It returns false unless o is Running and its postmaster still exists.
func (i *Instance) ActivityMark(o *Observation) (ActivityMark, bool) {
	if o.State != Running || o.segmentSize == 0 {
		return ActivityMark{}, false
	}

	m := ActivityMark{segment: wal.SegmentName(o.End.Timeline, o.End.LSN, int64(o.segmentSize))}
	if info, err := i.Files().Stat(filepath.Join(i.PGData(), "pg_wal", m.segment)); err == nil { // it may not exist yet
		m.modified = info.ModTime().UnixNano()
	}

	if !o.InRecovery && !o.Open {
		m.sendersCPU = process.StreamingCPUTime(o.PID)
	}

	var exists bool
	m.postmasterCPU, exists = process.CPUTime(o.PID)
	return m, exists
}

// PostmasterRanSince reports whether the postmaster may have accepted a connection between two marks.
func (m ActivityMark) PostmasterRanSince(earlier ActivityMark) bool {
	return m.postmasterCPU == 0 || m.postmasterCPU != earlier.postmasterCPU
}

// WALChangedSince reports whether WAL has been written between two marks of one observation.
func (m ActivityMark) WALChangedSince(earlier ActivityMark) bool {
	return m.segment != earlier.segment || m.modified != earlier.modified
}

// PostmasterCPUSince returns the CPU time of the postmaster between two marks. It can be negative after a restart.
func (m ActivityMark) PostmasterCPUSince(earlier ActivityMark) time.Duration {
	return m.postmasterCPU - earlier.postmasterCPU
}

// Settled reports whether the instance has nothing in progress that could change o without changing its ActivityMark:
// all its WAL has been replayed, and acknowledged by everything that streams from it.
func (o *Observation) Settled() bool {
	behind := func(s Sender) bool { return s.State != "streaming" || s.Flush < o.End.LSN }
	if o.State != Running || len(o.WaitingCommits) > 0 || slices.ContainsFunc(o.Senders, behind) {
		return false
	}
	streaming := o.Receiver != nil && o.Receiver.Status == "streaming"
	caughtUp := streaming && !o.Paused && o.Replay >= o.End.LSN
	return !o.InRecovery || caughtUp
}

// Drained reports whether a standby has no source of WAL, and has replayed what it has. Only a reload or a promotion
// ends that, and both change its ActivityMark.
func (o *Observation) Drained() bool {
	return o.State == Running && o.InRecovery && o.AtEnd && !o.Paused && !o.receiving && o.Upstream == ""
}
