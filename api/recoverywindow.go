package api

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/pgctl/pgctl/model"
)

// RepositoryOf returns what the instance reports about a repository.
func (l LiveStatus) RepositoryOf(name model.RepositoryName) model.ArchiveStatus {
	if name == model.SecondRepository {
		return l.SecondRepository
	}
	return l.Repository
}

// RepositoryFaultOf returns what the instance's host finds instead of a repository, or "".
func (l LiveStatus) RepositoryFaultOf(name model.RepositoryName) model.RepositoryFault {
	if name == model.SecondRepository {
		return l.SecondRepositoryFault
	}
	return l.RepositoryFault
}

// LatestArchived returns how far the archive of a repository's current series reaches. The primary's heartbeat usually
// has a later point than the store.
func LatestArchived(r model.ClusterRepository, primary model.Incarnation, live []LiveStatus) model.RecoveryPoint {
	point := r.State.Archived
	for _, l := range live {
		if reported := l.RepositoryOf(r.Name).Archived; l.Incarnation == primary && reported.Time.After(point.Time) {
			point = reported
		}
	}
	return point
}

// Unverified returns why the primary cannot check a repository at present, or "". Its windows are then those of
// the last check.
func Unverified(r model.ClusterRepository, primary model.Incarnation, live []LiveStatus) string {
	for _, l := range live {
		if l.Incarnation == primary {
			return l.RepositoryOf(r.Name).Error
		}
	}
	return ""
}

// UnverifiedMark follows windows for which Unverified gives a reason.
const UnverifiedMark = "cannot be verified now"

// Windows returns the recovery windows of a repository's current series, up to LatestArchived.
func Windows(r model.ClusterRepository, primary model.Incarnation, live []LiveStatus) []model.RecoveryWindow {
	if !r.Spec.Enabled() {
		return nil
	}
	series := r.Series()
	series.Archived = LatestArchived(r, primary, live)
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
		from, to := RoundWindow(w)
		parts = append(parts, "from "+from.UTC().Format(time.RFC3339Nano)+" to "+to.UTC().Format(time.RFC3339Nano))
	}
	return "restorable " + strings.Join(parts, " and ")
}

// RoundWindow returns the first and last whole second in w. If it contains none, the times are as round as they can be.
func RoundWindow(w model.RecoveryWindow) (from, to time.Time) {
	for unit := time.Second; unit > time.Nanosecond; unit /= 10 {
		from = w.Start.Time.Truncate(unit).Add(unit)
		to = w.End.Time.Truncate(unit)
		if !to.Before(from) {
			return from, to
		}
	}
	return w.Start.Time, w.End.Time
}

// WithFirstSecond returns the windows of a series that is still archived to, for display. The window of a backup that
// has just ended is a single instant; it is extended to the next whole second, which the next archived WAL covers.
func WithFirstSecond(windows []model.RecoveryWindow) []model.RecoveryWindow {
	if len(windows) == 0 {
		return nil
	}

	windows = slices.Clone(windows)
	last := &windows[len(windows)-1]
	if first := last.Start.Time.Truncate(time.Second).Add(time.Second); last.End.Time.Before(first) {
		last.End.Time = first
	}
	return windows
}
