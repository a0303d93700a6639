package control

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/system/userfs"
)

// MoveIn renames the data directory of an adopted member to PGData, and its WAL directory to WALDir if there are both.
// It removes the slots that Patroni had for the members, and reports whether PGData exists then. It can be repeated
// until PostgreSQL is first started.
//
// It fails with model.CodeRefused, and changes nothing, unless the directory is as the adoption has stopped it.
func (i *Instance) MoveIn(ctx context.Context, owner *model.FormerOwner, m model.Member) (bool, error) {
	if _, err := userfs.Own.Lstat(i.PGData()); errors.Is(err, fs.ErrNotExist) {
		if !userfs.Own.Exists(m.DataDir) {
			return false, nil
		}
		if err := errors.Join(i.checkStopped(ctx, owner, m), i.EnsureDirs()); err != nil {
			return false, err
		}
		rename := func(from string) error { return userfs.Own.Rename(from, i.PGData()) }
		if err := userfs.PinRealPath(m.DataDir, rename); err != nil {
			return false, fmt.Errorf("move %s: %w", m.DataDir, err)
		}
	}
	if err := i.checkMovedIn(m); err != nil {
		return false, err
	}
	sync := func(from string) error { return userfs.Own.SyncDirs(i.Dir(), filepath.Dir(from)) }
	if err := userfs.PinRealPath(m.DataDir, sync); err != nil {
		return false, err
	}

	if err := i.moveWALIn(m.WALDir); err != nil {
		return false, fmt.Errorf("move %s: %w", m.WALDir, err)
	}

	var slots []string
	for _, other := range owner.Members {
		slots = append(slots, other.Slot())
	}
	if err := removeSlots(i.Files(), i.PGData(), slots); err != nil {
		return false, err
	}
	return true, i.writeMarker(i.PGData())
}

func (i *Instance) moveWALIn(from string) error {
	if from == "" || i.WALRoot == "" {
		return nil
	}

	if _, err := userfs.Own.Lstat(i.WALDir()); errors.Is(err, fs.ErrNotExist) {
		if err := i.makeWALParents(); err != nil {
			return err
		}
		if err := userfs.PinRealPath(from, i.renameToWALDir); err != nil {
			return err
		}
	}
	if info, err := userfs.Own.Lstat(i.WALDir()); err != nil || !i.isOwnDir(info) {
		return errors.Join(err, errors.New("it was replaced while it was being moved"))
	}

	sync := func(from string) error { return userfs.Own.SyncDirs(filepath.Dir(i.WALDir()), filepath.Dir(from)) }
	if err := userfs.PinRealPath(from, sync); err != nil {
		return err
	}
	return LinkWAL(i.Files(), i.PGData(), i.WALDir())
}

func (i *Instance) renameToWALDir(from string) error {
	if info, err := userfs.Own.Lstat(from); err != nil || !i.isOwnDir(info) {
		return errors.Join(err, errors.New("it is no directory of the instance's OS user"))
	}
	return userfs.Own.Rename(from, i.WALDir())
}

// checkMovedIn sets aside what the user has put in the place of the data between the check and the rename. The daemon
// relies on PGData being a directory of that user.
func (i *Instance) checkMovedIn(m model.Member) error {
	info, err := userfs.Own.Lstat(i.PGData())
	if err != nil || i.isOwnDir(info) {
		return err
	}

	aside := i.PGData() + ".refused-" + rand.Text()[:8]
	if err := userfs.Own.Rename(i.PGData(), aside); err != nil {
		return err
	}
	return model.Errorf(model.CodeRefused, "%s was replaced while it was being moved", m.DataDir).
		WithHint("what had taken its place is now %s", aside)
}

func (i *Instance) isOwnDir(info fs.FileInfo) bool { return info.IsDir() && ownerOf(info).UID == i.uid }

func (i *Instance) checkStopped(ctx context.Context, owner *model.FormerOwner, m model.Member) error {
	info, err := i.Files().Lstat(m.DataDir)
	if err != nil {
		return err
	}
	data, err := readControlData(ctx, i.Files(), m.DataDir, func(ctx context.Context) (string, error) {
		return i.runTool(ctx, "/", nil, "pg_controldata", "-D", m.DataDir)
	})
	if err != nil {
		return err
	}

	_, _, _, running := i.Processes.Find(m.DataDir)
	isSame := i.isOwnDir(info) && data.SystemID == owner.SystemID
	if running || !isSame || !data.Clean() || data.Checkpoint != m.Checkpoint {
		return model.Errorf(model.CodeRefused, "%s was started or replaced after the adoption had stopped it", m.DataDir).
			WithHint("it was not modified; stop it and move it away, and %s is copied from another instance", i.Name)
	}
	return nil
}

// Disown removes pgctl's marker, configuration and slots from a stopped data directory that has left pgctl.
func Disown(files userfs.Files, pgdata string) error {
	slots, err := files.Glob(filepath.Join(pgdata, "pg_replslot", model.Incarnation("????????").Slot()))
	for n, path := range slots {
		slots[n] = filepath.Base(path)
	}

	for _, name := range []string{MarkerName, confName, hbaName, identName} {
		err = errors.Join(err, remove(files, filepath.Join(pgdata, name)))
	}
	return errors.Join(err, removeSlots(files, pgdata, slots))
}

// removeSlots drops those of the named replication slots that a stopped server has.
func removeSlots(files userfs.Files, pgdata string, names []string) error {
	dir := filepath.Join(pgdata, "pg_replslot")
	for _, name := range names {
		if name == "" || name != filepath.Base(name) {
			continue
		}
		if err := files.RemoveAll(filepath.Join(dir, name)); err != nil {
			return fmt.Errorf("drop replication slot %s: %w", name, err)
		}
	}
	return files.SyncDirs(dir)
}

// ReleasedSuffix ends the directory name of an incarnation whose data has been given back to its former owner.
const ReleasedSuffix = ".released"
