package instance

import (
	"errors"
	"os"
	"path/filepath"
	"strings"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/postgres/control"
	"github.com/pgctl/pgctl/system/process"
	"github.com/pgctl/pgctl/system/userfs"
)

// outbox keeps the WAL that a primary has not archived when it stops, for the host to archive.
type outbox struct {
	env
	state   *stateStore
	cluster *clusterCache
}

// fill must be called while PostgreSQL is stopped. A failure holds nothing up, because the cluster needs its standby.
func (o *outbox) fill() {
	local := o.state.snapshot().local
	c := o.cluster.get()
	if !c.Spec.ArchivesWAL() || local.SystemID == "" || local.RewindEpoch != 0 { // pg_rewind copies its source's backlog
		return
	}
	if _, _, _, running := o.pg.Processes.Find(o.pg.PGData()); running {
		return
	}

	uid := c.UID(local.SystemID)
	newest := max(local.MaxTimeline, 1)
	filled, err := o.pg.SetWALAside(uid, newest)
	if filled && o.hooks.OnUnarchived != nil {
		o.hooks.OnUnarchived()
	}
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		o.eventf(model.SeverityError, model.EventArchiveGap,
			"failed to keep the WAL that %s has not archived; the archive may get a gap: %v", o.self.Name, err)
	}
}

// Outboxes returns the WAL that instances have left on this host, including removed instances and retired
// incarnations. The name of the instance is a glob pattern. The error joins those of the disks and state files that
// cannot be read; found still has the outboxes of all others.
func (d Deps) Outboxes(instance string) (found []control.Outbox, err error) {
	paths, err := d.Disks.find(filepath.Join(instance, "*", control.OutboxPrefix+"*"))
	for _, path := range paths {
		dir := filepath.Dir(path)
		local, loadErr := stateDir(dir).loadLocal()
		pg, newErr := control.NewHandle(control.Options{
			Data:        filepath.Join(dir, "../../.."),
			Name:        local.Instance,
			Cluster:     local.Cluster,
			Incarnation: local.Incarnation,
			SocketDir:   d.SocketDir,
			OSUser:      d.OSUser,
			Processes:   process.Local{},
			Log:         d.Log,
			User:        control.UserOf(dir, 0),
		})
		if loadErr != nil || newErr != nil {
			err = errors.Join(err, loadErr, newErr)
			continue
		}

		pg.Incarnation = model.Incarnation(filepath.Base(dir)) // it may have been renamed
		uid := strings.TrimPrefix(filepath.Base(path), control.OutboxPrefix)
		if path := pg.OutboxPath(uid); path != "" {
			found = append(found, control.Outbox{Handle: pg, UID: uid, Path: path})
		}
	}
	return found, err
}

// hasOutbox reports whether the incarnation in dir has WAL that waits to be archived.
func hasOutbox(dir string) bool {
	files, _ := userfs.Own.Glob(filepath.Join(dir, control.OutboxPrefix+"*", "*")) // the pattern is valid
	return len(files) > 0
}
