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
	for _, w := range c.Status.Data.Unarchived {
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
