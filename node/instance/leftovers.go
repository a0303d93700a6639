package instance

import (
	"cmp"
	"context"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/internal/untrusted"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/ha"
	"github.com/pgctl/pgctl/postgres/control"
	"github.com/pgctl/pgctl/raftstore/fsm"
	"github.com/pgctl/pgctl/system/userfs"
)

// Leftover is a directory of this host that pgctl has set aside.
type Leftover struct {
	Kind        api.LeftoverKind   `json:"kind"`
	Path        string             `json:"path"`
	Instance    string             `json:"instance,omitempty"`
	Incarnation model.Incarnation  `json:"incarnation,omitempty"`
	Diverged    *model.DivergedWAL `json:"diverged,omitempty"` // WAL in it that the primary lacks
	Refusal     string             `json:"refusal,omitempty"`  // why it must stay

	// WALDirs are on a disk for WAL, and go with Path.
	WALDirs []string `json:"walDirs,omitempty"`
}

// Leftovers returns what this host keeps of a cluster beside the data that is assigned to it, without what the janitor
// is deleting anyway. For the empty name, it returns the remains of released instances, and the data of clusters
// that the store does not know. It fails if a disk cannot be searched.
func (j *Janitor) Leftovers(cluster string) (all []Leftover, err error) {
	paths, err := j.Deps.Disks.findStateFiles("*")
	state := j.Store.State() // after the search, since a directory is assigned before it is created
	for _, path := range paths {
		dir := filepath.Dir(path)
		released := strings.HasSuffix(dir, control.ReleasedSuffix)
		local, ok := identify(dir)
		switch {
		case !ok:
		case released && cluster == "" && !userfs.Own.Exists(filepath.Join(dir, "pgdata")):
			all = append(all, Leftover{
				Kind: api.LeftoverReleased, Path: dir, Instance: local.Instance,
				WALDirs: j.walDirs(local, "."+control.OutboxPrefix+"*"), // the rest belongs to the next owner
			})
		case !released && cluster == "" && j.isUnknown(state, dir, local):
			all = append(all, Leftover{
				Kind: cmp.Or(kindByName(dir), api.LeftoverUnknown), Path: dir, WALDirs: j.walDirs(local, "*"),
				Instance: local.Instance, Incarnation: local.Incarnation, Refusal: j.reasonInUse(dir, local),
			})
		case !released && model.BaseName(local.Cluster) == cluster:
			all = append(all, j.leftoversIn(state, dir, local)...)
		}
	}
	return all, err
}

// leftoversIn returns the directory of an incarnation if that is a leftover, or else those that it has kept.
func (j *Janitor) leftoversIn(state *fsm.State, dir string, local ha.Local) []Leftover {
	c, _ := state.Cluster(state.ClusterOf(local.Instance))
	assigned, _ := state.Instance(local.Instance)
	if _, purged := j.purgeable(state, dir); purged || c.Status.Restore.Prepares(local.Incarnation) {
		return nil
	}
	if assigned.Incarnation == local.Incarnation {
		return j.keptWAL(dir, local)
	}

	found := Leftover{
		Kind:        api.LeftoverRemoved,
		Path:        dir,
		WALDirs:     j.walDirs(local, "*"),
		Instance:    local.Instance,
		Incarnation: local.Incarnation,
		Refusal:     j.reasonNotToDelete(state, &c, dir, local),
	}
	switch {
	case c.WasReplaced(local.Incarnation):
		found.Kind = api.LeftoverReplaced
	case kindByName(dir) != "":
		found.Kind = kindByName(dir)
	case assigned.Host == j.Deps.Host:
		return nil // the next incarnation is about to rename it
	}

	for _, d := range control.DivergedWALIn(dir) {
		if d.Commits > 0 {
			found.Diverged = &d
		}
	}
	return []Leftover{found}
}

// kindByName returns why the directory of an incarnation was renamed, or "" if it was not.
func kindByName(dir string) api.LeftoverKind {
	switch {
	case strings.HasSuffix(dir, model.ReplacedSuffix):
		return api.LeftoverReplaced
	case strings.Contains(filepath.Base(dir), retiredInfix):
		return api.LeftoverReinitialized
	}
	return ""
}

// walDirs returns the directories on an incarnation's disk for WAL whose names continue with a glob pattern.
func (j *Janitor) walDirs(local ha.Local, pattern string) []string {
	walRoot, _ := j.Deps.Disks.linkedRoot(local.Instance, model.WALVolume) // a missing disk has nothing to list
	if walRoot == "" {
		return nil
	}
	pg := control.Handle{
		Options: control.Options{WALRoot: walRoot, Name: local.Instance, Incarnation: local.Incarnation},
	}
	dirs, _ := userfs.Own.Glob(pg.WALDir() + pattern)
	return dirs
}

// keptWAL returns the WAL that an assigned incarnation has set aside.
func (j *Janitor) keptWAL(dir string, local ha.Local) (all []Leftover) {
	for _, d := range control.DivergedWALIn(dir) {
		if control.IsDivergedCopy(d) { // otherwise it is the pg_wal of a directory that was renamed back
			all = append(all, Leftover{Kind: api.LeftoverDivergedWAL, Path: d.Dir, Instance: local.Instance, Diverged: &d})
		}
	}

	walRoot, _ := j.Deps.Disks.linkedRoot(local.Instance, model.WALVolume) // a missing disk has nothing to list
	pg := control.Handle{
		Options: control.Options{WALRoot: walRoot, Name: local.Instance, Incarnation: local.Incarnation},
	}
	pgdata := filepath.Join(dir, "pgdata")
	inUse, _ := j.filesOf(dir).Readlink(filepath.Join(pgdata, "pg_wal")) // an operator may have linked one
	for _, path := range pg.OrphanedWAL() {
		if filepath.Base(path) != filepath.Base(inUse) {
			all = append(all, Leftover{Kind: api.LeftoverOrphanedWAL, Path: path, Instance: local.Instance})
		}
	}
	return all
}

// reasonNotToDelete returns why the directory of an unassigned incarnation must stay, or "".
func (j *Janitor) reasonNotToDelete(state *fsm.State, c *model.Cluster, dir string, local ha.Local) string {
	l, _ := state.Leadership(c.Name)
	hadSystem := func(g model.Generation) bool { return g.Leadership.SystemID == local.SystemID }
	switch inUse := j.reasonInUse(dir, local); {
	case inUse != "":
		return inUse
	case hasOutbox(dir):
		return "it has WAL that is not archived yet"
	case c.WasReplaced(local.Incarnation), local.SystemID == "":
		return ""
	case local.SystemID == l.SystemID:
		return reasonToKeep(local, l)
	case !slices.ContainsFunc(c.Status.Replaced, hadSystem):
		return "its system identifier is unknown, so it may belong to an earlier cluster of this name"
	}
	return ""
}

// reasonInUse returns who else may need dir, or "".
func (j *Janitor) reasonInUse(dir string, local ha.Local) string {
	switch {
	case isRunning(dir):
		return "PostgreSQL is running in it"
	case !j.hasOwnData(dir, local):
		return "it holds a data directory that pgctl did not create"
	}
	return ""
}

// RemoveLeftover deletes a directory that was just found to be a leftover. It fails with model.CodeRefused if that must
// stay. After another error, the rest is still a leftover.
func (j *Janitor) RemoveLeftover(ctx context.Context, l Leftover) error {
	if l.Refusal != "" {
		return model.Errorf(model.CodeRefused, "%s", l.Refusal)
	}
	if l.Kind == api.LeftoverReleased {
		return j.removeReleased(l)
	}
	if l.Incarnation == "" {
		return userfs.Own.RemoveAll(l.Path)
	}

	state := j.Store.State()
	c, _ := state.Cluster(state.ClusterOf(l.Instance))
	if c.WasReplaced(l.Incarnation) && !c.WasDiscarded(l.Incarnation) {
		return model.Errorf(model.CodeRefused, "an undo or a rollback could still return to it")
	}
	return j.removeDir(ctx, l.Path, ha.Local{Instance: l.Instance, Incarnation: l.Incarnation})
}

// removeReleased deletes the WAL first, since only Path makes it a leftover.
func (j *Janitor) removeReleased(l Leftover) error {
	for _, dir := range append(slices.Clone(l.WALDirs), l.Path) {
		if err := userfs.Own.RemoveAll(dir); err != nil {
			return err
		}
	}
	j.Deps.Disks.RemoveIfEmpty(filepath.Dir(l.Path))
	return nil
}

// FileBytes returns the total size of the files below dirs that can be read.
func FileBytes(ctx context.Context, dirs []string) (total int64) {
	for _, dir := range dirs {
		//nolint:forbidigo // dir is the daemon's, and no link leads out of a root
		root, err := os.OpenRoot(dir)
		if err != nil {
			continue
		}
		_ = untrusted.Walk(root, ".", func(_ string, entry fs.DirEntry, err error) error {
			if err == nil {
				if info, err := entry.Info(); err == nil {
					total += info.Size()
				}
			}
			return ctx.Err()
		})
		_ = root.Close()
	}
	return total
}
