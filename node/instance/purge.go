package instance

import (
	"context"
	"encoding/json"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"github.com/pgctl/pgctl/internal/clock"
	"github.com/pgctl/pgctl/node/ha"
	"github.com/pgctl/pgctl/node/model"
	"github.com/pgctl/pgctl/provision/process"
	"github.com/pgctl/pgctl/raftstore"
)

// Janitor cleans up after instances that no longer have an agent on this host.
type Janitor struct {
	Deps  Deps
	Store *raftstore.Store
	// CaughtUp reports whether Store has applied everything that was committed before the daemon started.
	CaughtUp func() bool
}

// RemovePurged removes the data of clusters that the store says are purged, also what a host kept aside
// or finds when it comes back much later. Other data stays, whether the store knows it or not.
func (j *Janitor) RemovePurged(ctx context.Context) {
	for ctx.Err() == nil {
		if !j.CaughtUp() { // on an older state a cluster may look purged that is not any more
			_ = clock.Sleep(ctx, 200*time.Millisecond) // the loop ends with ctx
			continue
		}
		index := j.Store.State().Index()
		j.removePurgedOnce(ctx)
		waiting, cancel := context.WithTimeout(ctx, time.Minute)
		_, _ = j.Store.Wait(waiting, index, raftstore.ClustersTopic) // a time-out only means another look
		cancel()
	}
}

func (j *Janitor) removePurgedOnce(ctx context.Context) {
	folders, err := j.Deps.Disks.incarnations("*")
	if err != nil {
		j.Deps.Log.Warn("looking for purged data", "error", err)
	}
	for _, path := range folders {
		folder := filepath.Dir(path)
		was, ok := purgeable(j.Store.State(), folder) // a removal takes long, and a restore may save the next one
		if !ok || ctx.Err() != nil {
			continue
		}
		if err := j.removeDir(ctx, folder); err != nil {
			j.Deps.Log.Warn("the data of a purged cluster cannot be removed yet", "folder", folder, "error", err)
			continue
		}
		j.Deps.RecordEvent(model.Event{
			Severity: model.SeverityInfo, Cluster: was.Cluster, Instance: was.Instance, Host: j.Deps.Host, Kind: "data.removed",
			Message: "the data of the purged cluster " + was.Cluster + " was removed: " + folder,
		})
	}
}

// purgeable says whether a folder holds a life of a purged cluster and nothing else: our own state file
// names the cluster, and, where there is data, the data itself has the same system identifier.
func purgeable(state *raftstore.State, folder string) (was ha.Local, ok bool) {
	info, err := os.Lstat(folder)
	if err != nil || !info.IsDir() {
		return was, false
	}
	text, err := os.ReadFile(filepath.Join(folder, "state.json"))
	if err != nil || json.Unmarshal(text, &was) != nil || was.Format != 1 || !state.IsPurged(was.Cluster, was.SystemID) {
		return was, false
	}
	if was.Instance != filepath.Base(filepath.Dir(folder)) || len(filepath.Base(folder)) < len(was.Incarnation) ||
		filepath.Base(folder)[:len(was.Incarnation)] != string(was.Incarnation) {
		return was, false
	}
	marker, err := os.ReadFile(filepath.Join(folder, "pgdata", "pgctl.life"))
	if errors.Is(err, os.ErrNotExist) {
		_, err = os.Lstat(filepath.Join(folder, "pgdata"))
		return was, errors.Is(err, os.ErrNotExist) // half removed before: pgdata goes as a whole
	}
	var data struct{ Cluster, SystemID string }
	return was, err == nil && json.Unmarshal(marker, &data) == nil && data.Cluster == was.Cluster && data.SystemID == was.SystemID
}

// removeDir ends what still works there, and removes. The data goes under another name first, and our
// state file last, so that a removal that broke off is found again.
func (j *Janitor) removeDir(ctx context.Context, folder string) error {
	data, gone := filepath.Join(folder, "pgdata"), filepath.Join(folder, "purged")
	if err := (process.Local{}).KillAll(ctx, data); err != nil {
		return err
	}
	if err := os.Rename(data, gone); err != nil && !errors.Is(err, os.ErrNotExist) {
		return err
	}
	entries, err := os.ReadDir(folder)
	if err != nil {
		return err
	}
	for _, e := range entries {
		if e.Name() != "state.json" {
			if err := removeAll(ctx, filepath.Join(folder, e.Name())); err != nil {
				return err
			}
		}
	}
	if err := os.RemoveAll(folder); err != nil {
		return err
	}
	j.Deps.Disks.forget(filepath.Dir(folder))
	return nil
}

// removeAll is os.RemoveAll that ends with ctx: a daemon that is stopped does not wait until terabytes are gone.
func removeAll(ctx context.Context, path string) error {
	err := filepath.WalkDir(path, func(path string, e fs.DirEntry, err error) error {
		if err = errors.Join(err, ctx.Err()); err != nil || e.IsDir() {
			return err
		}
		return os.Remove(path)
	})
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		return err
	}
	return os.RemoveAll(path) // folders
}
