package health

import (
	"fmt"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/model"
)

// checkUnarchived reports the WAL that stopped and former primaries have failed to archive.
func (h *checker) checkUnarchived() {
	defer h.refer(runbookArchive, len(h.problems))
	for _, w := range h.Cluster.Status.Data.Unarchived {
		if w.Error == "" {
			continue
		}

		p := api.Problem{
			Level:    api.LevelDegraded,
			Concern:  api.ConcernOther,
			Instance: w.Instance,
			Host:     w.Host,
			Message:  "the archive lacks " + w.String(),
			Reason:   w.Error,
			Hint:     "after a crash, only a start of the cluster archives it; otherwise pgctl keeps retrying",
		}
		if w.Dir != "" {
			p.Hint = fmt.Sprintf("pgctl keeps retrying from %s; check that %s is writable on host %s",
				w.Dir, h.Cluster.Spec.Backup.Repository.URL, w.Host)
		}
		h.add(h.holdingPurge(p))
	}
}

// holdingPurge adds to a problem with the last WAL that a deleted cluster is not purged while it lasts.
func (h *checker) holdingPurge(p api.Problem) api.Problem {
	if d := h.Cluster.Deleted; d != nil && !d.DiscardWAL && p.Concern == api.ConcernOther {
		p.Hint += "; the data is kept meanwhile, unless you run pgctl delete " + h.Cluster.Name + " --keep 0"
	}
	return p
}

// checkLastWAL reports a stopped cluster whose last WAL is not known to be archived, unless checkUnarchived does.
func (h *checker) checkLastWAL() {
	defer h.refer(runbookArchive, len(h.problems))
	l := h.Leadership
	if l == nil {
		return
	}

	var primary model.Instance
	if i, ok := h.instance(l.Primary); ok {
		primary = *i
	}

	p := api.Problem{
		Level:    api.LevelStopped,
		Concern:  api.ConcernOther,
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
		p.Level = api.LevelDegraded
		p.Concern = api.ConcernSpec
		p.Message = "the last WAL of " + primary.Name + " is being archived"
	}

	h.add(h.holdingPurge(p))
}
