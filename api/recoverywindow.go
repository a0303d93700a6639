package api

import (
	"fmt"
	"strings"
	"time"

	"github.com/pgctl/pgctl/model"
)

// RepositoryOf returns what the instance reports about the repository of c; see model.Cluster.For.
func (l LiveStatus) RepositoryOf(c *model.Cluster) model.ArchiveStatus {
	if c.IsSecond() {
		return l.SecondRepository
	}
	return l.Repository
}

// LatestArchived returns how far the archive of a cluster's current series reaches. The primary's heartbeat usually
// has a later point than the store.
func LatestArchived(c *model.Cluster, primary model.Incarnation, live []LiveStatus) model.RecoveryPoint {
	point := c.BackupState().Archived
	for _, l := range live {
		if reported := l.RepositoryOf(c).Archived; l.Incarnation == primary && reported.Time.After(point.Time) {
			point = reported
		}
	}
	return point
}

// Unverified returns why the primary cannot check the repository of c at present, or "". Its windows are then those of
// the last check.
func Unverified(c *model.Cluster, primary model.Incarnation, live []LiveStatus) string {
	for _, l := range live {
		if l.Incarnation == primary {
			return l.RepositoryOf(c).Error
		}
	}
	return ""
}

// unverifiedMark follows windows for which Unverified gives a reason.
const unverifiedMark = "cannot be verified now"

// Windows returns the recovery windows of a cluster's current series, up to LatestArchived.
func Windows(c *model.Cluster, primary model.Incarnation, live []LiveStatus) []model.RecoveryWindow {
	if !c.Spec.Backup.Enabled() {
		return nil
	}
	series := c.Series("")
	series.Archived = LatestArchived(c, primary, live)
	return series.Windows()
}

// DescribeWindows returns text such as "restorable from 2026-12-25T01:00:08Z to 2026-12-26T14:30:00Z". Both times lie
// in the window. Only the last three windows are named.
func DescribeWindows(windows []model.RecoveryWindow) string {
	if len(windows) == 0 {
		return "not restorable"
	}

	var parts []string
	omitted := max(0, len(windows)-3)
	if omitted > 0 {
		parts = append(parts, fmt.Sprintf("in %d earlier windows", omitted))
	}
	for _, w := range windows[omitted:] {
		from := w.Start.Time.Truncate(time.Second).Add(time.Second)
		to := w.End.Time.Truncate(time.Second)
		if to.Before(from) {
			from = w.Start.Time
			to = w.End.Time
		}
		parts = append(parts, "from "+from.UTC().Format(time.RFC3339Nano)+" to "+to.UTC().Format(time.RFC3339Nano))
	}
	return "restorable " + strings.Join(parts, " and ")
}

// inSecond begins a message about the second repository.
const inSecond = "second repository: "

// eachRepository runs a check for the first repository, and for the second if there is one.
func (h *healthChecker) eachRepository(check func()) {
	check()

	c := h.Cluster
	second := c.For(true)
	if !second.Spec.Backup.Enabled() {
		return
	}

	known := len(h.problems)
	h.Cluster = second
	check()
	h.Cluster = c
	for n := known; n < len(h.problems); n++ {
		h.problems[n].Message = inSecond + h.problems[n].Message
	}
}

// checkWindow reports that new commits cannot be restored, although they may be archived.
func (h *healthChecker) checkWindow() {
	defer h.refer(runbookArchive, len(h.problems))
	if reason := h.Cluster.Series("").Broken(); reason != "" {
		h.add(Problem{
			Level:   LevelDegraded,
			Message: "the newest backup cannot be recovered up to the present",
			Reason:  reason,
			Hint:    "pgctl takes a new backup by itself; putting back a lost file or key also repairs the recovery window",
		})
	}
}

// checkRepository reports why the end of the recovery window does not advance.
func (h *healthChecker) checkRepository(primary *model.Instance) {
	defer h.refer(runbookArchive, len(h.problems))
	live := h.live[primary.Incarnation]
	spec := h.Cluster.Spec.Backup
	live.Repository = live.RepositoryOf(h.Cluster)

	p := Problem{Level: LevelDegraded, Instance: primary.Name, Host: primary.Host}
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
		if t := LatestArchived(h.Cluster, primary.Incarnation, h.Live).Time; !t.IsZero() {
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
func (h *healthChecker) windowNotes() []string {
	notes := windowNotesOf(h.Cluster)
	for _, note := range windowNotesOf(h.Cluster.For(true)) {
		notes = append(notes, inSecond+note)
	}
	return notes
}

func windowNotesOf(c *model.Cluster) (notes []string) {
	series := c.Series("")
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
