package health

import (
	"fmt"
	"time"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/model"
)

// eachRepository runs a check for each repository, and names that in the problems which it adds.
func (h *checker) eachRepository(check func(model.ClusterRepository)) {
	for _, r := range h.Cluster.Repositories() {
		known := len(h.problems)
		check(r)
		for n := known; n < len(h.problems); n++ {
			h.problems[n].Message = r.Name.Qualify(h.problems[n].Message)
		}
	}
}

// checkWindow reports that new commits cannot be restored, although they may be archived.
func (h *checker) checkWindow(r model.ClusterRepository) {
	defer h.refer(runbookArchive, len(h.problems))
	if reason := r.Series().Broken(); reason != "" {
		h.add(api.Problem{
			Level:   api.LevelDegraded,
			Message: "the newest backup cannot be recovered up to the present",
			Reason:  reason,
			Hint:    "pgctl takes a new backup by itself; putting back a lost file or key also repairs the recovery window",
		})
	}
}

// checkRepository reports why the end of the recovery window does not advance.
func (h *checker) checkRepository(r model.ClusterRepository, primary *model.Instance) {
	defer h.refer(runbookArchive, len(h.problems))
	live := h.live[primary.Incarnation]
	spec := r.Spec
	live.Repository = live.RepositoryOf(r.Name)

	p := api.Problem{Level: api.LevelDegraded, Instance: primary.Name, Host: primary.Host}
	failure := live.ArchiveError + live.Repository.Error
	p.Hint = repositoryHint(failure, spec.Repository, h.Cluster.Owner(), "on host "+primary.Host, "the PostgreSQL user")
	if live.Repository.Error != "" && live.ArchiveError == "" {
		p.Message = "the recovery window cannot be verified"
		p.Reason = live.Repository.Error
		h.add(p)
	}

	if live.Repository.Overdue {
		p.Message = "commits have not reached the repository within maxDataLoss (" + spec.DataLossLimit().String() + ")"
		p.Reason = "no commit is known to be archived"
		if t := api.LatestArchived(r, primary.Incarnation, h.Live).Time; !t.IsZero() {
			p.Reason = "the archive ends at " + t.UTC().Format(time.RFC3339)
		}
		if failure == "" {
			p.Hint = "check that host " + primary.Host + " can write to " + spec.Repository.URL +
				" fast enough, or raise spec.pgctl.backup.maxDataLoss"
		}
		h.add(p)
	}
}

// windowNotes names the damage that does not concern new commits.
func (h *checker) windowNotes() []string {
	var notes []string
	for _, r := range h.Cluster.Repositories() {
		for _, note := range windowNotesOf(h.Cluster, r) {
			notes = append(notes, r.Name.Qualify(note))
		}
	}
	return notes
}

func windowNotesOf(c *model.Cluster, r model.ClusterRepository) (notes []string) {
	series := r.Series()
	if reason := series.Broken(); reason != "" {
		if c.Deleted != nil || c.Spec.Instances == 0 {
			return []string{"the newest backup cannot be recovered up to the stop: " + reason}
		}
		return nil // checkWindow reports it
	}

	if n := len(series.Gaps); n > 0 {
		notes = append(notes, "the recovery window has a gap before the newest backup: "+series.Gaps[n-1].Reason)
	}

	var unusable []model.BaseBackup
	for _, b := range series.Backups {
		if b.Unusable != "" {
			unusable = append(unusable, b)
		}
	}
	if n := len(unusable); n > 0 {
		notes = append(notes, fmt.Sprintf("%d of %d backups are unusable, such as %s: %s",
			n, len(series.Backups), unusable[n-1].ID, unusable[n-1].Unusable))
	}
	return notes
}
