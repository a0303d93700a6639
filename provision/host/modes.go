package host

import (
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"syscall"

	"github.com/pgctl/pgctl/packaging/pam"
)

// PAMPaths are what PostgreSQL must be able to reach and read for a login with a token.
var PAMPaths = []string{filepath.Dir(pam.LibraryPath), pam.LibraryPath, pam.ServicePath}

// publicPaths are created by the steps, and are meant for all users. Secrets in them have modes of their own.
var publicPaths = append([]string{filepath.Dir(ConfigPath), filepath.Dir(CAPath), createClusterDir}, PAMPaths...)

// ResetUmask makes the modes that this process and its children ask for take effect, whatever the policy of sudo or of
// the shell. PostgreSQL runs as other users, who must pass through root's directories.
func ResetUmask() { syscall.Umask(0o022) }

// ClosedPaths returns those of paths that other users cannot enter or, for a file, read. It leaves out those that are
// missing or cannot be examined.
func ClosedPaths(paths ...string) []string {
	return slices.DeleteFunc(slices.Clone(paths), func(path string) bool {
		info, err := os.Stat(path)
		if err != nil {
			return true
		}
		if info.IsDir() {
			return info.Mode()&0o001 != 0
		}
		return info.Mode()&0o004 != 0
	})
}

// OpenPath adds the permissions that a strict umask has withheld from a file or directory. It follows links, so only
// root may be able to replace a component of path. It returns the errors of stat and chmod.
func OpenPath(path string) error {
	info, err := os.Stat(path)
	if err != nil {
		return err
	}

	access := fs.FileMode(0o044)
	if info.IsDir() {
		access = 0o055
	}
	return os.Chmod(path, info.Mode()|access)
}

// ModeRepairs returns the steps that open f.Closed.
func (f *Facts) ModeRepairs() (steps []Step) {
	for _, path := range f.Closed {
		steps = append(steps, Step{Kind: RepairMode, Path: path})
	}
	return steps
}
