package api

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/pgctl/pgctl/model"
)

// WALAtRisk describes the WAL of a cluster that is not archived, and that stopping the cluster would not archive
// either. It returns "" if none is known. Plans show it before they remove data or leave an archive.
func WALAtRisk(c *model.Cluster, l *model.Leadership, instances []model.Instance, live []LiveStatus) string {
	var all []string
	for _, w := range c.Unarchived {
		heard := func(s LiveStatus) bool { return s.Instance == w.Instance && s.Current().State != StateUnreachable }
		if w.Error != "" || !slices.ContainsFunc(live, heard) {
			all = append(all, fmt.Sprintf("%s (%s)", w, cmp.Or(w.Error, "its host has yet to archive that")))
		}
	}

	primary := l.PrimaryAmong(instances)
	status := LiveStatus{State: StateUnreachable}
	if at := slices.IndexFunc(live, func(s LiveStatus) bool { return s.Incarnation == l.Primary }); at >= 0 {
		status = live[at].Current()
	}
	switch {
	case !c.LacksLastWAL(l, primary):
	case l.Phase != model.Steady:
		all = append(all, "the latest WAL (the cluster has no primary)")
	case !c.ArchivesLastWAL(l, primary): // it is listed above
	case status.State == StateUnreachable:
		all = append(all, fmt.Sprintf("the latest WAL of %s (host %s is unreachable)", primary.Name, primary.Host))
	case status.ArchiveError != "":
		all = append(all, fmt.Sprintf("the latest WAL of %s (%s)", primary.Name, status.ArchiveError))
	case status.State != StateRunning && primary.Desired == model.DesiredRunning:
		all = append(all, fmt.Sprintf("the latest WAL of %s (PostgreSQL is not running)", primary.Name))
	}

	return strings.Join(all, "; ")
}

// checkUnarchived reports the WAL that stopped and former primaries have failed to archive.
func (h *healthChecker) checkUnarchived() {
	defer h.refer(runbookArchive, len(h.problems))
	for _, w := range h.Cluster.Unarchived {
		if w.Error == "" {
			continue
		}

		p := Problem{
			Level:    LevelDegraded,
			Concern:  ConcernOther,
			Instance: w.Instance,
			Host:     w.Host,
			Message:  "the archive lacks " + w.String(),
			Reason:   w.Error,
			Hint:     "after a crash, only a start of the cluster archives it; otherwise pgctl keeps retrying",
		}
		if w.Dir != "" {
			p.Hint = fmt.Sprintf("pgctl keeps retrying from %s; check that %s is writable on host %s",
				w.Dir, cmp.Or(h.Cluster.Spec.Archive.Dir, h.Cluster.Spec.Backup.Repository.URL), w.Host)
		}
		h.add(h.holdingPurge(p))
	}
}

// holdingPurge adds to a problem with the last WAL that a deleted cluster is not purged while it lasts.
func (h *healthChecker) holdingPurge(p Problem) Problem {
	if d := h.Cluster.Deleted; d != nil && !d.DiscardWAL && p.Concern == ConcernOther {
		p.Hint += "; the data is kept meanwhile, unless you run pgctl delete " + h.Cluster.Name + " --keep 0"
	}
	return p
}

// checkLastWAL reports a stopped cluster whose last WAL is not known to be archived, unless checkUnarchived does.
func (h *healthChecker) checkLastWAL() {
	defer h.refer(runbookArchive, len(h.problems))
	l := h.Leadership
	if l == nil {
		return
	}

	var primary model.Instance
	if i, ok := h.instance(l.Primary); ok {
		primary = *i
	}

	p := Problem{
		Level:    LevelStopped,
		Concern:  ConcernOther,
		Instance: primary.Name,
		Host:     primary.Host,
		Message:  "the last WAL is not known to be archived",
	}
	switch {
	case !h.Cluster.LacksLastWAL(l, primary):
		return
	case l.Phase != model.Steady:
		p.Reason = "the cluster was stopped while it had no primary"
		p.Hint = "start the cluster, and stop it again"
	case !h.Cluster.ArchivesLastWAL(l, primary):
		return
	case h.NoHeartbeats || h.unreachable(primary.Incarnation):
		p.Reason = "no heartbeat from host " + primary.Host
		p.Hint = "start pgctl on that host"
	default:
		p.Level = LevelDegraded
		p.Concern = ConcernSpec
		p.Message = "the last WAL of " + primary.Name + " is being archived"
	}

	h.add(h.holdingPurge(p))
}
