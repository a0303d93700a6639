package pgdata

import (
	"io/fs"
	"path"
	"strings"
)

// The OIDs of the built-in tablespaces, from PostgreSQL's catalog/pg_tablespace.dat.
const (
	DefaultTablespace = 1663
	GlobalTablespace  = 1664
)

// AnyVersionPrefix begins the name of the directory PG_MAJOR_CATALOGVERSION, which PostgreSQL creates in the location
// of a tablespace. One location can have such a directory for each major version.
const AnyVersionPrefix = "PG_"

// VersionPrefix is [AnyVersionPrefix] for one major version, such as "PG_17_". major may be the content of PG_VERSION.
func VersionPrefix(major string) string { return AnyVersionPrefix + strings.TrimSpace(major) + "_" }

// IsTablespace reports whether a path, relative to the data directory, is an entry of [TablespaceDir].
func IsTablespace(name string) bool { return path.Dir(name) == TablespaceDir }

// InTablespace reports whether a path, relative to the data directory, lies in any tablespace, even a built-in one.
func InTablespace(name string) bool {
	top, _, isBelow := strings.Cut(name, "/")
	return isBelow && (top == BaseDir || top == GlobalDir || top == TablespaceDir)
}

// A Link is a symbolic link from [TablespaceDir] to the location of a tablespace.
type Link struct {
	Path   string // begins with the data directory
	Target string // absolute
}

// A LinkReader is the part of userfs.Files that [Links] needs.
type LinkReader interface {
	ReadDir(name string) ([]fs.DirEntry, error)
	Readlink(name string) (string, error)
}

// Links returns the links to the tablespaces outside a data directory. It skips in-place tablespaces, relative links
// and links that cannot be read. If listing [TablespaceDir] fails, it returns that error with the links found so far.
func Links(files LinkReader, dataDir string) ([]Link, error) {
	entries, err := files.ReadDir(path.Join(dataDir, TablespaceDir))

	var links []Link
	for _, entry := range entries {
		name := path.Join(dataDir, TablespaceDir, entry.Name())
		if target, err := files.Readlink(name); err == nil && path.IsAbs(target) {
			links = append(links, Link{Path: name, Target: target})
		}
	}
	return links, err
}
