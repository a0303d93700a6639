package instance

import (
	"context"
	"errors"
	"io/fs"
	"log/slog"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/pgctl/pgctl/internal/clock"
	"github.com/pgctl/pgctl/internal/durable"
	"github.com/pgctl/pgctl/node/config"
	"github.com/pgctl/pgctl/node/model"
	"github.com/pgctl/pgctl/provision/host"
)

// Disks are the folders under which the host's instances lie. An instance that does not lie in the usual one has a link
// there, in elsewhere/, to the folder where it does: so it is looked for in the right place whatever becomes of the pools.
type Disks struct {
	usual string            // data_dir
	pools map[string]string // by name
}

// NewDisks returns the data directory and the storage pools of c.
func NewDisks(c config.Daemon) Disks { return Disks{c.DataDir, c.Pools} }

func (d Disks) link(instance string) string { return filepath.Join(d.usual, "elsewhere", instance) }

// Ready are the names of the pools that can be used now, and what stands against the others.
func (d Disks) Ready() (names []string, err error) {
	for _, pool := range slices.Sorted(maps.Keys(d.pools)) {
		if problem := openPool(d.pools[pool]); problem != nil {
			err = errors.Join(err, problem.At("pools."+pool))
			continue
		}
		names = append(names, pool)
	}
	return names, err
}

// openPool makes the folder when its disk is there.
func openPool(folder string) *model.Error {
	if problem := host.CheckPool(folder); problem != nil {
		return problem
	}
	if err := os.Mkdir(folder, 0o755); err != nil && !errors.Is(err, fs.ErrExist) {
		return model.Errorf(model.CodeRefused, "the folder cannot be made: %v", err)
	}
	return nil
}

// of is the folder under which an instance lies. A new one comes to the pool that its cluster wants, if the host has it.
func (d Disks) of(instance, pool string) (string, error) {
	folder, err := os.Readlink(d.link(instance))
	if err == nil {
		if _, err = os.Stat(folder); err != nil {
			return "", model.Errorf(model.CodeUnavailable, "the data of %s is on another disk, which is not there: %v", instance, err).
				WithHint("mount it; if it is gone for good, remove %s", d.link(instance))
		}
		return folder, nil
	}
	if !errors.Is(err, fs.ErrNotExist) {
		return "", err
	}
	folder, has := d.pools[pool]
	if _, err := os.Lstat(filepath.Join(d.usual, "instances", instance)); err == nil || !has {
		return d.usual, nil
	}
	if problem := openPool(folder); problem != nil {
		return "", problem.At("pools." + pool)
	}
	if err := os.MkdirAll(filepath.Dir(d.link(instance)), 0o755); err != nil {
		return "", err
	}
	return folder, errors.Join(os.Symlink(folder, d.link(instance)), durable.SyncDirs(filepath.Dir(d.link(instance))))
}

// incarnations are the notes of all lives on the host whose folder has a name like this.
func (d Disks) incarnations(name string) (notes []string, err error) {
	folders := append([]string{d.usual}, slices.Collect(maps.Values(d.pools))...)
	links, err := filepath.Glob(d.link("*"))
	for _, link := range links {
		if folder, err := os.Readlink(link); err == nil {
			folders = append(folders, folder)
		}
	}
	slices.Sort(folders)
	for _, folder := range slices.Compact(folders) {
		found, failed := filepath.Glob(filepath.Join(folder, "instances", "*", name, "state.json"))
		notes, err = append(notes, found...), errors.Join(err, failed)
	}
	return notes, err
}

// forget removes what is left of an instance when its last life is gone.
func (d Disks) forget(folder string) {
	if os.Remove(folder) == nil { // it was empty
		_ = os.Remove(d.link(filepath.Base(folder))) // if there is one
	}
}

// diskWithin is how long a daemon waits for the disk of its data before it ends, and systemd starts it again.
const diskWithin = time.Minute

// AwaitDisk waits for the disk that the folder for data was on before. A host can boot without it, or before it: then the
// folder is empty, and all that lies on the disk would pass for lost. The disk's place is noted beside the configuration.
func AwaitDisk(ctx context.Context, c config.Daemon, log *slog.Logger) error {
	record := c.Path + ".disk"
	text, err := os.ReadFile(record)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	folder, disk, _ := strings.Cut(strings.TrimSpace(string(text)), "\n")
	for began := time.Now(); folder == c.DataDir && disk != "/" && !host.Mounted(disk); {
		if time.Since(began) > diskWithin {
			return model.Errorf(model.CodeUnavailable, "no disk is mounted at %s, where %s was before", disk, folder).At("data_dir").
				WithHint("mount it; if the data is to lie without a disk of its own from now on, remove %s", record)
		}
		if err := clock.Sleep(ctx, time.Second); err != nil {
			return err
		}
	}
	now := host.DiskOf(c.DataDir)
	if folder == c.DataDir && disk == now || len(text) == 0 && now == "/" {
		return nil
	}
	if err := durable.WriteFile(record, []byte(c.DataDir+"\n"+now+"\n")); err != nil {
		log.Warn("another start of this host will not wait for its disk", "disk", now, "error", err)
	}
	return nil
}
