package ha

import (
	"slices"
	"time"

	"github.com/pgctl/pgctl/model"
)

// DiskStallTimeout is how long a test write takes before its disk is reported as stalled.
const DiskStallTimeout = ConfirmedHangTimeout

// diskFaultLife is how long a host may send heartbeats without repeating a fault before it counts as repaired.
const diskFaultLife = 3 * CheckInterval

// stallMemory is how long a stall counts as recent after its last report. Disks that have stalled together do not
// resume at the same instant.
const stallMemory = CheckInterval + ConfirmedHangTimeout

// diskEvidence is what a host last said about its disks.
type diskEvidence struct {
	faults model.DiskFaults
	at     time.Duration // observer time
}

// RecordDiskFaults replaces the faults of a host, which must repeat them every CheckInterval. They stay while the host
// is silent, because they are then the likely cause.
func (h *HeartbeatTracker) RecordDiskFaults(host string, faults model.DiskFaults) {
	e := h.evidenceOf(host)
	e.disks = diskEvidence{faults, h.now}

	stalls := slices.DeleteFunc(slices.Clone(faults), func(f model.DiskFault) bool { return f.State != model.DiskStalled })
	if len(stalls) > 0 {
		e.stalls = diskEvidence{stalls, h.now}
		e.link = linkEvidence{} // the stall explains why PostgreSQL has sent nothing
	}
}

func (e *hostEvidence) recentStalls(now time.Duration) model.DiskFaults {
	if now-e.stalls.at > stallMemory {
		return nil
	}
	return e.stalls.faults
}

func (e *hostEvidence) diskFaults() model.DiskFaults {
	if e.heardAt-e.disks.at > diskFaultLife {
		return nil
	}
	return e.disks.faults
}

// diskFault returns the fault of m's disk. A daemon whose data_dir has failed reports on no instance, so that fault
// stands in for those of the silent ones. That of a separate Raft disk says nothing about them.
func (m *Member) diskFault() model.DiskFault {
	if m.inContact() {
		return m.HostStatus.DiskFaults.Of(m.Instance)
	}
	return m.HostStatus.DiskFaults.Of("")
}

// allDisksStall reports whether there are several members, and the disk of each has recently stalled, as when they
// share their storage. No standby would do better than the primary.
func allDisksStall(v *View) bool {
	for i := range v.Members {
		if m := &v.Members[i]; m.HostStatus.RecentStalls.Of(m.Instance).State == "" {
			return false
		}
	}
	return len(v.Members) > 1
}

// cannotWrite reports whether the primary's host has found its disk stalled or failed, and a standby has confirmed that
// no WAL arrives. Unlike hung, it needs no long observation, which a new Raft leader would have to begin anew.
func cannotWrite(v *View, primary *Member) bool {
	if primary.diskFault().State == "" {
		return false
	}

	probes, probed := mergeProbes(v, primary)
	if !probed || probes.Progress {
		return false
	}
	if !primary.inContact() {
		return primary.diskFault().State == model.DiskFailed
	}
	r := &primary.Report
	return r.HealthCheckAge-r.StarvedFor > ConfirmedHangTimeout && primary.IdleFor > CheckInterval
}

// MustKill reports whether PostgreSQL must be killed because of its disk, without which neither closing nor a shutdown
// works. A deposed primary would keep its clients waiting, and any process keeps a failed file system from being
// mounted again. A primary without a successor is left to serve what it can.
func MustKill(l *model.Leadership, self model.Incarnation, disk model.DiskState, ranAsPrimary bool) bool {
	anotherIsPrimary := (l.Phase == model.Steady || l.Phase == model.Promoting) && l.Primary != self
	return anotherIsPrimary && (disk == model.DiskFailed || disk == model.DiskStalled && ranAsPrimary)
}
