package ha

import (
	"slices"
	"strings"
	"time"
)

// When all synchronous standbys stall at once, either each of them has failed, or the primary's link carries no WAL.
// Heartbeats and handshakes cannot tell, because they are small. So other hosts fetch some data from the primary's
// host, and the same amount from each other. That takes a fraction of the StallTimeout after which the sync rule is
// lowered, so it delays nothing. Afterwards no failover would be safe.

const (
	// TransferTimeout bounds a test transfer.
	TransferTimeout = 1500 * time.Millisecond
	// LinkTestInterval is the time between two tests of a faulty link.
	LinkTestInterval = 5 * time.Second

	linkTestAfter    = 2 * time.Second // of a stall
	linkFailureAfter = 5 * time.Second // of a stall; TCP recovers from ordinary losses sooner
	linkEvidenceLife = 3 * LinkTestInterval
)

// linkEvidence is the result of the last test of a host's link.
type linkEvidence struct {
	failedFor []string
	at        time.Duration // observer time
}

// RecordLinkTest stores HostStatus.NoTransferTo, unless a stalled disk or an overload may have kept the host from
// answering.
func (h *HeartbeatTracker) RecordLinkTest(host string, failedFor []string) {
	if e := h.evidenceOf(host); len(e.recentStalls(h.now)) == 0 && !h.Host(host).Overloaded {
		e.link = linkEvidence{failedFor, h.now}
	}
}

func (e *linkEvidence) current(now time.Duration) []string {
	if now-e.at > linkEvidenceLife {
		return nil
	}
	return e.failedFor
}

// LinkIsFaulty reports whether the host's own link carries no data. A single checker may be the one at fault.
func (s HostStatus) LinkIsFaulty() bool { return len(s.NoTransferTo) > 1 }

// DescribeLink returns the evidence for LinkIsFaulty.
func (s HostStatus) DescribeLink(host string) string {
	return "small packets pass between " + host + " and " + strings.Join(s.NoTransferTo, ", ") +
		", but large ones do not"
}

// standbysStalledFor returns for how long no standby of the sync rule has flushed any of the WAL that the primary has.
// It returns 0 unless the standbys could elect a primary among themselves, and while the primary's host is overloaded.
func standbysStalledFor(v *View, primary *Member) time.Duration {
	l := &v.Leadership
	standbys := ElectionRule(l).Standbys
	if l.Paused || len(standbys) == 0 || primary.Report.State != Running || primary.HostStatus.Overloaded {
		return 0
	}

	least := time.Duration(1<<63 - 1)
	for i := range v.Members {
		if m := &v.Members[i]; slices.Contains(standbys, m.Incarnation) {
			least = min(least, m.StalledFor)
		}
	}
	if least <= linkTestAfter || !replaceable(v, primary) {
		return 0
	}
	return least
}

// carriesNoWAL reports whether the primary should be replaced because of its link. PostgreSQL must answer its own agent
// promptly, or else the transfers may have failed for lack of CPU time.
func carriesNoWAL(v *View, primary *Member) bool {
	responsive := primary.Report.HealthCheckAge <= 2*CheckInterval && primary.Report.StarvedFor <= TickInterval
	return primary.HostStatus.LinkIsFaulty() && responsive && standbysStalledFor(v, primary) > linkFailureAfter
}
