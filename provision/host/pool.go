package host

import (
	"context"
	"maps"
	"os"
	"path/filepath"
	"slices"

	"golang.org/x/sys/unix"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/system/volume"
)

func (d *DesiredState) enforcesSizes() bool {
	return slices.ContainsFunc(slices.Collect(maps.Values(d.Pools)), volume.Pool.Enforces)
}

// checkPools returns an error for each directory and volume group of q that is not usable as a storage pool.
func checkPools(ctx context.Context, q *Query) (problems []*model.Error) {
	for _, dir := range q.Pools {
		if problem := CheckPool(dir); problem != nil {
			problems = append(problems, problem)
		}
	}
	for _, group := range q.VolumeGroups {
		if _, _, err := volume.GroupSpace(ctx, volume.RunDirectly, "", group); err != nil {
			problems = append(problems, model.Errorf(model.CodeRefused, "volume group %s is not usable: %w", group, err).
				WithHint("create it with vgcreate, or use a pool of type loop"))
		}
	}
	return problems
}

func installXFS(ctx context.Context) error {
	if _, packager := distribution(); packager == Dnf {
		return run(ctx, "dnf", "install", "-y", "xfsprogs")
	}
	_ = run(ctx, "apt-get", "update", "-q") // the present package lists may do
	return aptInstall(ctx, "xfsprogs")
}

// CheckPool checks that path is usable as a storage pool: it must be an existing directory or lie directly
// below a mount point. A mount point itself is refused, because data would go to the parent file system
// whenever the disk is not mounted.
func CheckPool(path string) *model.Error {
	info, err := os.Stat(path)
	switch {
	case err == nil && !info.IsDir():
		return model.Errorf(model.CodeRefused, "%s is not a directory", path)
	case err == nil && IsMountPoint(path):
		return model.Errorf(model.CodeRefused, "%s is a mount point", path).
			WithHint("use a subdirectory such as %s, so that nothing is written while the disk is unmounted",
				filepath.Join(path, "pgctl"))
	case err != nil && !IsMountPoint(filepath.Dir(path)):
		return model.Errorf(model.CodeRefused, "directory %s does not exist", path).
			WithHint("mount its disk or, if it needs none, run: mkdir -p %s", path)
	}
	return nil
}

// MountPoint returns the mount point of the file system that contains path. The path need not exist.
func MountPoint(path string) string {
	path = filepath.Clean(path)
	for path != "/" && !IsMountPoint(path) {
		path = filepath.Dir(path)
	}
	return path
}

// IsMountPoint reports whether path is on a different device than its parent.
func IsMountPoint(path string) bool {
	var self, parent unix.Stat_t
	return unix.Stat(path, &self) == nil && unix.Stat(filepath.Dir(path), &parent) == nil && self.Dev != parent.Dev
}
