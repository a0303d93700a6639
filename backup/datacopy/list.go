// Package datacopy reads and writes the data directory of a running PostgreSQL, with several workers. It compares
// blocks by a hash of their content, because the LSN of a page misses changes. Whatever a [Target] already holds, from
// an interrupted copy or from older data, is therefore safe to keep if it compares equal.
//
// It follows "Making a Base Backup Using the Low Level API" in the PostgreSQL manual: files are read between
// pg_backup_start and pg_backup_stop, and the WAL of that time repairs torn pages and files that changed their size.
package datacopy

import (
	"crypto/sha256"
	"errors"
	"io/fs"
	"math/bits"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"github.com/pgctl/pgctl/postgres/pgdata"
)

const (
	// BlockSize is the unit of comparison: two pages. A backup's index then takes about 0.2% of the data.
	BlockSize = 16 << 10
	// chunkSize is the unit of reads and writes.
	chunkSize = 64 * BlockSize

	minBatchSize    = 8 << 20
	maxBatchSize    = 1 << 30
	maxBatchExtents = 2048
	// leastBatches bounds the share of a copy that is in progress, and lost, when it is interrupted.
	leastBatches = 64
)

// Hash is the first half of the SHA-256 digest of a block.
type Hash [16]byte

// Sum returns the hash of a block, which is shorter than BlockSize only at the end of a file.
func Sum(block []byte) Hash {
	digest := sha256.Sum256(block)
	return Hash(digest[:len(Hash{})])
}

// Extent is a directory, a file, or a range of bytes in a file.
type Extent struct {
	Path     string `json:"path"` // relative to the data directory
	Dir      bool   `json:"dir,omitempty"`
	Location string `json:"location,omitempty"` // the target of a tablespace's link, which counts as a directory
	Offset   int64  `json:"offset,omitempty"`   // a multiple of BlockSize
	Size     int64  `json:"size,omitempty"`

	last bool // the file ended here when it was listed
}

// End returns the offset that follows e.
func (e Extent) End() int64 { return e.Offset + e.Size }

// readLimit returns how far to read. The end of a file is read again, since it may have been replaced by a longer one.
func (e Extent) readLimit() int64 {
	if e.last {
		return e.End() - e.End()%chunkSize + chunkSize
	}
	return e.End()
}

// TotalSize returns the number of bytes in all extents.
func TotalSize(all []Extent) (total int64) {
	for _, e := range all {
		total += e.Size
	}
	return total
}

// What a base backup omits; see "Backing Up the Data Directory" in the manual.
var (
	emptyDirs = []string{
		"pg_dynshmem", "pg_notify", "pg_replslot", "pg_serial", "pg_snapshots", "pg_stat_tmp", "pg_subtrans", "pg_wal",
	}
	omittedPaths = []string{
		"backup_label", "backup_manifest", "current_logfiles.tmp", "postgresql.auto.conf.tmp", "postmaster.opts",
		"postmaster.pid", "tablespace_map",
		SpoolDir,
		pgdata.ControlFile, // it must be read after all other files
	}
	omittedPrefixes = []string{pgdata.TemporaryDirName, "pg_internal.init"}
)

// maxDepth ends a loop of links, which SQL cannot tell from directories.
const maxDepth = 12

// list returns what belongs into a copy, sorted by path. readDir returns the entries of a directory with their whole
// paths, and none if it has vanished. major is the content of PG_VERSION.
func list(major string, readDir func(dir string) ([]Extent, error)) ([]Extent, error) {
	all := []Extent{{Path: "pg_wal/archive_status", Dir: true}}
	for dirs := []string{"."}; len(dirs) > 0; dirs = dirs[1:] {
		entries, err := readDir(dirs[0])
		if err != nil {
			return nil, err
		}

		unlogged := map[uint32]bool{}
		for _, e := range entries {
			if file, ok := pgdata.ParseRelationFile(e.Path); ok && file.Fork == pgdata.InitFork {
				unlogged[file.FileNode] = true
			}
		}

		for _, e := range entries {
			if isOmitted(e.Path, major, unlogged) {
				continue
			}
			all = append(all, e)
			if e.Dir && !slices.Contains(emptyDirs, e.Path) && strings.Count(e.Path, "/") < maxDepth {
				dirs = append(dirs, e.Path)
			}
		}
	}

	slices.SortFunc(all, func(a, b Extent) int { return strings.Compare(a.Path, b.Path) })
	return all, nil
}

func isOmitted(name, major string, unlogged map[uint32]bool) bool {
	if file, ok := pgdata.ParseRelationFile(name); ok {
		return file.Temporary || (unlogged[file.FileNode] && file.Fork != pgdata.InitFork)
	}
	base := path.Base(name)
	if pgdata.IsTablespace(path.Dir(name)) { // its location may also hold other versions and incarnations
		return !strings.HasPrefix(base, pgdata.VersionPrefix(major))
	}
	return slices.Contains(omittedPaths, name) ||
		slices.ContainsFunc(omittedPrefixes, func(prefix string) bool { return strings.HasPrefix(base, prefix) })
}

// List returns the directories and files of a data directory that belong into a copy, sorted by path. It skips special
// files, and links other than those that PostgreSQL supports. What vanishes meanwhile is skipped too, but it fails with
// fs.ErrNotExist if PG_VERSION or the location of a tablespace is missing.
func List(dataDir string) ([]Extent, error) {
	major, err := os.ReadFile(filepath.Join(dataDir, "PG_VERSION"))
	if err != nil {
		return nil, err
	}

	return list(string(major), func(dir string) (all []Extent, err error) {
		entries, err := os.ReadDir(filepath.Join(dataDir, dir))
		for _, entry := range entries {
			e := Extent{Path: path.Join(dir, entry.Name()), Dir: true}
			info, err := entry.Info()
			switch {
			case err != nil, info.IsDir(), slices.Contains(emptyDirs, e.Path):
			case info.Mode().IsRegular():
				e.Dir = false
				e.Size = info.Size()
			case pgdata.IsTablespace(e.Path) && info.Mode().Type() == fs.ModeSymlink:
				e.Location, err = os.Readlink(filepath.Join(dataDir, e.Path))
			default:
				continue
			}

			if err == nil {
				all = append(all, e)
			} else if !errors.Is(err, fs.ErrNotExist) {
				return nil, err
			}
		}

		if errors.Is(err, fs.ErrNotExist) && dir != "." && !pgdata.IsTablespace(dir) {
			err = nil // dropped meanwhile, but not unmounted
		}
		return all, err
	})
}

// Batches divides the result of List into units of work, in order. Large files are cut at multiples of a power of two,
// so that most batches of two copies have the same bounds.
func Batches(files []Extent) (batches [][]Extent) {
	powerOfTwo := int64(1) << bits.Len64(uint64(TotalSize(files)/leastBatches/2))
	limit := min(max(powerOfTwo, minBatchSize), maxBatchSize)

	var size int64
	for _, f := range files {
		for e := f; !e.last; e.Offset += limit {
			e.Size = min(f.Size-e.Offset, limit)
			e.last = e.End() == f.Size
			if n := len(batches); n == 0 || size+e.Size > limit || len(batches[n-1]) == maxBatchExtents {
				batches = append(batches, nil)
				size = 0
			}
			batches[len(batches)-1] = append(batches[len(batches)-1], e)
			size += e.Size
		}
	}
	return batches
}
