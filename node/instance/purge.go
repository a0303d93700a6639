package instance

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/pgctl/pgctl/internal/untrusted"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/ha"
	"github.com/pgctl/pgctl/node/service"
	"github.com/pgctl/pgctl/postgres/control"
	"github.com/pgctl/pgctl/raftstore"
	"github.com/pgctl/pgctl/raftstore/fsm"
	"github.com/pgctl/pgctl/system/process"
	"github.com/pgctl/pgctl/system/userfs"
)

// Janitor cleans up after instances that no longer have an agent on this host.
type Janitor struct {
	Deps  Deps
	Store *raftstore.Store
	// CaughtUp reports whether Store has applied everything that was committed before the daemon started.
	CaughtUp func() bool
}

// PurgeController returns the host controller that deletes the data of clusters that the store marks as purged,
// including retired incarnations. Apart from discarded incarnations, it never deletes other data, even of clusters that
// the store does not know, and none that a reverted store has wanted later.
func (j *Janitor) PurgeController() service.Controller {
	return service.Controller{
		Name:      "remove-purged",
		Topics:    []fsm.Topic{fsm.ClustersTopic},
		Reconcile: j.removePurged,
	}
}

func (j *Janitor) removePurged(ctx context.Context, _ service.Key) (time.Duration, error) {
	paths, err := j.Deps.Disks.findStateFiles("*")
	if err != nil { // a missing pool has its own event
		j.Deps.Log.Warn("failed to scan for data of purged clusters", "error", err)
	}

	var failed error
	again := time.Minute
	for _, path := range paths {
		dir := filepath.Dir(path)
		if local, ok := readLocal(dir); ok {
			if err := j.renewReceipt(ctx, dir, local); err != nil { // a full disk or a lost quorum has its own event
				j.Deps.Log.Debug("failed to renew the receipt of an incarnation; will retry", "dir", dir, "error", err)
				again = receiptRetryInterval
			}
		}

		if _, ok := j.purgeable(j.Store.State(), dir); !ok {
			continue
		}
		// The store may have been restored during a long removal, or while this host was cut off.
		if err := j.Store.Linearize(ctx); err != nil { // a lost quorum has its own event
			again = receiptRetryInterval
			break
		}
		local, ok := j.purgeable(j.Store.State(), dir)
		if !ok || ctx.Err() != nil {
			continue
		}

		what := "the data of purged cluster "
		cluster, exists := j.Store.State().Cluster(local.Cluster)
		if exists {
			what = "discarded data of "
		}

		remove := j.removeDir
		if explainsFailedUpgrade(&cluster, dir) {
			if hasOnlyLog(dir) {
				continue
			}
			remove = j.removeAllButLog
			what = "all but the log of the " + what
		}

		if err := remove(ctx, dir, local); err != nil {
			failed = errors.Join(failed, fmt.Errorf("remove %s: %w", dir, err))
			continue
		}
		j.eventf(model.SeverityInfo, model.EventDataRemoved, local, "removed %s%s: %s", what, local.Cluster, dir)
	}
	return again, failed
}

// purgeable reports whether dir holds an incarnation of a purged cluster. Both the state file and the marker
// inside the data directory, if that still exists, must have the cluster's name and system identifier.
func (j *Janitor) purgeable(state *fsm.State, dir string) (local ha.Local, ok bool) {
	local, ok = identify(dir)
	if !ok {
		return local, false
	}

	purged := state.IsPurged(local.Cluster, local.SystemID, local.Incarnation)
	discardedAndArchived := j.isDiscarded(state, dir, local) && !hasOutbox(dir)
	unwanted := purged || discardedAndArchived || isAbandonedBuild(state, dir, local)
	if !unwanted || outlivesStore(state, dir) {
		return local, false
	}
	if c, _ := state.Cluster(local.Cluster); c.Status.Restore.Rewrites(local.Incarnation) {
		return local, false
	}

	// A clone inherits its system identifier, so it matches the tombstone of an earlier clone of the same name.
	if i, assigned := state.Instance(local.Instance); assigned && i.Incarnation == local.Incarnation {
		return local, false
	}
	return local, j.hasOwnData(dir, local)
}

// identify reads the state of the incarnation in dir, which may have been set aside, and reports whether it is valid
// and matches the path.
func identify(dir string) (local ha.Local, ok bool) {
	info, err := userfs.Own.Lstat(dir)
	if err != nil || !info.IsDir() {
		return local, false
	}
	local, err = stateDir(dir).loadLocal()
	if err != nil || local.Format != localFormat {
		return local, false
	}
	return local, local.Instance == filepath.Base(filepath.Dir(dir)) &&
		strings.HasPrefix(filepath.Base(dir), string(local.Incarnation))
}

// hasOwnData reports whether the data directory in dir is absent, or has a marker that matches the state file.
func (j *Janitor) hasOwnData(dir string, local ha.Local) bool {
	pgdata := filepath.Join(dir, "pgdata")
	if _, err := userfs.Own.Lstat(pgdata); errors.Is(err, os.ErrNotExist) {
		return true // an interrupted removal has already renamed it
	}

	marker, err := j.filesOf(dir).ReadFile(filepath.Join(pgdata, control.MarkerName))
	if err != nil {
		return false
	}

	var data struct{ Cluster, SystemID string }
	if json.Unmarshal(marker, &data) != nil {
		return local.RewindEpoch != 0 // pg_rewind empties the marker before it copies that of its source
	}
	unregistered := local.SystemID == ""
	return data.Cluster == local.Cluster && (data.SystemID == local.SystemID || unregistered)
}

// filesOf returns the file system as the OS user of the incarnation in dir may access it.
func (j *Janitor) filesOf(dir string) userfs.Files { return control.FilesOf(dir, j.Deps.OSUser, 0) }

// removeDir kills an incarnation's processes and deletes its tablespaces, WAL and directory. It renames pgdata first
// and deletes the state file last, so that an interrupted removal is resumed.
func (j *Janitor) removeDir(ctx context.Context, dir string, local ha.Local) error {
	if err := j.removeAllButLog(ctx, dir, local); err != nil {
		return err
	}
	if err := removeAll(ctx, filepath.Join(dir, logDir)); err != nil {
		return err
	}

	if err := userfs.Own.RemoveAll(dir); err != nil {
		return err
	}
	j.Deps.Disks.RemoveIfEmpty(filepath.Dir(dir))
	return nil
}

// removeAllButLog is like removeDir, but leaves dir with the logs and the state file.
func (j *Janitor) removeAllButLog(ctx context.Context, dir string, local ha.Local) error {
	data := filepath.Join(dir, "pgdata")
	trash := filepath.Join(dir, "purged")
	if err := (process.Local{}).KillAll(ctx, data); err != nil {
		return err
	}

	walRoot, err := j.Deps.Disks.linkedRoot(local.Instance, model.WALVolume)
	if err != nil {
		return err
	}
	pg, err := control.New(control.Options{
		Data:        filepath.Join(dir, "../../.."),
		WALRoot:     walRoot,
		Name:        local.Instance,
		Incarnation: local.Incarnation,
		OSUser:      j.Deps.OSUser,
		Processes:   process.Local{},
		Log:         j.Deps.Log,
		User:        control.UserOf(dir, 0), // dir may have been renamed
	})
	if err != nil {
		return err
	}

	if err := errors.Join(pg.AbortJob(), pg.RemoveTablespaces(ctx, data)); err != nil {
		return err
	}
	if err := userfs.Own.Rename(data, trash); err != nil && !errors.Is(err, os.ErrNotExist) {
		return err
	}
	if err := pg.RemoveWAL(); err != nil {
		return err
	}

	entries, err := userfs.Own.ReadDir(dir)
	if err != nil {
		return err
	}
	for _, e := range entries {
		if e.Name() != localFile && e.Name() != logDir {
			if err := removeAll(ctx, filepath.Join(dir, e.Name())); err != nil {
				return err
			}
		}
	}
	return nil
}

// removeAll is a cancellable os.RemoveAll, so that stopping the daemon does not wait for a large deletion.
func removeAll(ctx context.Context, path string) error {
	if info, err := userfs.Own.Lstat(path); err != nil || !info.IsDir() {
		return userfs.Own.RemoveAll(path)
	}

	// The postgres user can replace a subdirectory with a symbolic link; os.Root keeps the removal inside.
	root, err := os.OpenRoot(path) //nolint:forbidigo // as that user, a chmod could prevent the removal
	if err != nil {
		return err
	}
	defer root.Close()

	err = untrusted.Walk(root, ".", func(name string, e fs.DirEntry, err error) error {
		if err = errors.Join(err, ctx.Err()); err != nil || e.IsDir() {
			return err
		}
		return root.Remove(name)
	})
	if err != nil && ctx.Err() != nil {
		return err
	}
	return userfs.Own.RemoveAll(path) // the directories, and anything that the walk failed on
}
