package host

import (
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"

	"github.com/pgctl/pgctl/node/model"
)

// CheckPool says why a folder cannot be a pool for data, nil when it can: it is there, or can be made on a disk that is
// mounted right above it. A mount point itself is there without its disk, too, and would take in data that belongs on it.
func CheckPool(path string) *model.Error {
	info, err := os.Stat(path)
	switch {
	case err == nil && !info.IsDir():
		return model.Errorf(model.CodeRefused, "%s is no folder", path)
	case err == nil && Mounted(path):
		return model.Errorf(model.CodeRefused, "%s is where a disk is mounted", path).
			WithHint("name a folder on it, %s: without the disk that is not there, and nothing is written in its place", filepath.Join(path, "pgctl"))
	case err != nil && !Mounted(filepath.Dir(path)):
		return model.Errorf(model.CodeRefused, "there is no folder %s", path).WithHint("is its disk mounted? If it needs none: mkdir -p %s", path)
	}
	return nil
}

// DiskOf is where the file system of a path is mounted, which need not be there yet.
func DiskOf(path string) string {
	for path = filepath.Clean(path); path != "/" && !Mounted(path); path = filepath.Dir(path) {
	}
	return path
}

// Mounted says whether a file system begins at a folder.
func Mounted(path string) bool {
	var here, above unix.Stat_t
	return unix.Stat(path, &here) == nil && unix.Stat(filepath.Dir(path), &above) == nil && here.Dev != above.Dev
}
