package backups

import (
	"cmp"
	"slices"
	"time"

	"github.com/pgctl/pgctl/internal/clock"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/service"
	"github.com/pgctl/pgctl/raftstore"
)

// A cluster's second repository has its own series, operations and watcher. They are the same code as for the first, on
// the result of model.Cluster.For. Only restores and the WAL archive use both.

// secondKey is the service.Key.Name of work on a second repository.
const secondKey = "second repository"

// keyFor returns the key of the work that an instance does on the repository of c.
func keyFor(c *model.Cluster, instance string) service.Key {
	key := service.Key{Cluster: c.Name, Instance: instance}
	if c.IsSecond() {
		key.Name = secondKey
	}
	return key
}

// clusterFor returns a cluster as its first or second repository sees it.
func clusterFor(state *raftstore.State, name string, second bool) model.Cluster {
	c, _ := state.Cluster(name)
	return *c.For(second)
}

// fieldOf returns the path in a manifest of a field that describes the repository of c.
func fieldOf(c *model.Cluster, name string) string {
	if c.IsSecond() {
		name = "second." + name
	}
	return "spec.pgctl.backup." + name
}

// withMirror returns e and, if history has one, the series that has got the same WAL.
func withMirror(history []model.SeriesEntry, e model.SeriesEntry) []model.SeriesEntry {
	if at := slices.IndexFunc(history, e.Mirrors); at >= 0 {
		return []model.SeriesEntry{e, history[at]}
	}
	return []model.SeriesEntry{e}
}

// concernsSecond reports whether the second repository has a backup, or may have files of it after a failed deletion.
func concernsSecond(state *raftstore.State, c *model.Cluster, id string) bool {
	return id != "" && (slices.Contains(backupIDs(c.For(true).BackupState().Backups), id) ||
		slices.ContainsFunc(state.Operations(c.Name), func(op model.Operation) bool { return op.Second && op.Target == id }))
}

// catchUpTime is how long a repository keeps WAL only because the other may lack it. Without a limit, one that has
// failed would fill the other.
const catchUpTime = 24 * time.Hour

// neededByOther returns the LSN from which the first or second repository of c must keep WAL, so that the other can
// catch up, or 0. The other may have missed a segment before anything has noticed.
func neededByOther(c *model.Cluster, second bool, now time.Time) model.LSN {
	for _, other := range c.Repositories() {
		state := other.BackupState()
		if other.IsSecond() == second || len(state.Backups) == 0 {
			continue
		}
		newest := state.Backups[len(state.Backups)-1]
		if now.Sub(clock.Later(state.Archived.Time, newest.Finished)) < catchUpTime {
			return cmp.Or(state.Archived.LSN, newest.Start)
		}
	}
	return 0
}

// checkSecond returns why a cluster cannot have the second repository that its spec names.
func checkSecond(b model.Backup) error {
	const field = "spec.pgctl.backup.second."
	switch second := b.Second.Repository; {
	case second.URL == "":
	case !b.Enabled():
		return model.Invalid(field+"repository", "needs a first one in spec.pgctl.backup.repository")
	case second.SameLocation(b.Repository):
		return model.Invalid(field+"repository", "must differ from the first repository")
	case second.EncryptionSecret == "" && b.Repository.EncryptionSecret != "":
		return model.Invalid(field+"encryptionSecret", "is required, because the first repository is encrypted").
			WithHint("it may name the same secret")
	}
	return nil
}
