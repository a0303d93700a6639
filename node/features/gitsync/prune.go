package gitsync

import (
	"bytes"
	"fmt"
	"slices"
	"strings"

	"github.com/pgctl/pgctl/model"
)

// maxPrune is the most clusters that one synchronization deletes without confirmation.
const maxPrune = 10

// isMassDeletion reports whether deleting n of a source's clusters looks like an accident: it would delete all of
// them, more than maxPrune, or several that make up more than a quarter.
func isMassDeletion(n, of int) bool { return (n > 0 && n == of) || n > min(maxPrune, max(1, of/4)) }

// pruneView is the input of findOrphans.
type pruneView struct {
	sync     model.GitSync
	clusters []string // that belong to the source and are not deleted
	teams    []string // that the source has applied and that still exist
	declared []Declaration
	files    []model.GitFile  // the results for declared, in the same order
	renames  map[string]error // see pass.findRenames
}

// findOrphans returns what belongs to the source but is no longer declared. Those in state pending are to be deleted.
func findOrphans(v pruneView) []model.GitOrphan {
	var orphans []model.GitOrphan
	add := func(kind string, owned, listed []string) (deletions int) {
		for _, name := range owned {
			if slices.Contains(listed, name) {
				continue
			}
			orphan := v.judge(kind, name)
			orphans = append(orphans, orphan)
			if orphan.State == model.GitPending {
				deletions++
			}
		}
		return deletions
	}

	var clusters, teams []string
	for i, d := range v.declared {
		clusters = append(append(clusters, d.Clusters...), v.files[i].Clusters...)
		teams = append(append(teams, d.Teams...), v.files[i].Teams...)
	}

	n := add(kindCluster, v.clusters, clusters)
	add(KindTeam, v.teams, teams)
	if !isMassDeletion(n, len(v.clusters)) || (v.sync.Run != nil && v.sync.Run.ConfirmPrune == n) {
		return orphans
	}

	for i := range orphans {
		if o := &orphans[i]; o.State == model.GitPending {
			o.State = model.GitFailed
			o.Message = fmt.Sprintf(
				"refusing to delete %d of %d clusters; to confirm, run pgctl manifest git run %s --confirm-prune %d",
				n, len(v.clusters), v.sync.Config.Name, n)
		}
	}
	return orphans
}

// judge decides about an object that no file is known to declare. It may have moved into a file that cannot be parsed.
func (v pruneView) judge(kind, name string) model.GitOrphan {
	orphan := model.GitOrphan{Kind: kind, Name: name, State: model.GitDrifted}
	suspect := slices.IndexFunc(v.declared, func(d Declaration) bool {
		return d.Err != nil && (d.Problem != "" || strings.Contains(d.Path, name) || bytes.Contains(d.Data, []byte(name)))
	})
	switch {
	case kind == kindCluster && v.renames[name] != nil:
		orphan.State = model.GitFailed
		orphan.Message = v.renames[name].Error()
	case suspect >= 0:
		orphan.Message = "is kept, because it may be in " + v.files[suspect].Path
	case !v.sync.Config.Prune:
		orphan.Message = "is no longer in the repository; it is kept, because the source does not prune"
	default:
		orphan.State = model.GitPending
		orphan.Message = "will be deleted"
	}
	return orphan
}
