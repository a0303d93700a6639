package prewarm

import (
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"unsafe"

	"golang.org/x/sys/unix"

	"github.com/pgctl/pgctl/postgres/control"
	"github.com/pgctl/pgctl/postgres/pgdata"
	"github.com/pgctl/pgctl/system/userfs"
)

// A dataDir finds the relation files of an instance, as its OS user.
type dataDir struct {
	files       userfs.Files
	root        string
	tablespaces map[uint32]string // by OID, the directory that has those of the databases
}

func openDataDir(pg *control.Handle) dataDir {
	d := dataDir{files: pg.Files(), root: pg.PGData()}
	d.tablespaces = map[uint32]string{pgdata.DefaultTablespace: filepath.Join(d.root, pgdata.BaseDir)}

	// A tablespace that cannot be listed is not warmed.
	version := pgdata.VersionPrefix(strconv.Itoa(pg.Version.Major))
	dirs, _ := d.files.Glob(filepath.Join(d.root, pgdata.TablespaceDir, "*", version+"*"))
	for _, dir := range dirs {
		if oid, err := strconv.ParseUint(filepath.Base(filepath.Dir(dir)), 10, 32); err == nil {
			d.tablespaces[uint32(oid)] = dir
		}
	}
	return d
}

// path returns "" for a file in an unknown tablespace.
func (d dataDir) path(file segment) string {
	name := pgdata.SegmentPath(fmt.Sprint(file.relation), pgdata.Fork(file.fork), file.number)
	if file.tablespace == pgdata.GlobalTablespace {
		return filepath.Join(d.root, pgdata.GlobalDir, name)
	}
	if dir, ok := d.tablespaces[file.tablespace]; ok {
		return filepath.Join(dir, fmt.Sprint(file.database), name)
	}
	return ""
}

// allBlocks returns every block that the relation files may have, for at most limit files.
func (d dataDir) allBlocks(limit int) blockSet {
	blocks := blockSet{}
	for _, dir := range d.tablespaces {
		paths, _ := d.files.Glob(dir + "/*/*") // of a huge directory, a part will do
		for _, path := range paths {
			if file, ok := parseSegment(strings.TrimPrefix(path, d.root+"/")); ok && len(blocks) < limit {
				blocks[file] = spans{{0, pgdata.SegmentPages}}
			}
		}
	}
	return blocks
}

// parseSegment parses a path relative to the data directory. It returns false for a file that is never warmed.
func parseSegment(path string) (segment, bool) {
	f, ok := pgdata.ParseRelationFile(path)
	file := segment{f.Database, f.Tablespace, f.FileNode, uint32(f.Fork), f.Segment}
	return file, ok && !f.Temporary && file.inWarmedFork()
}

// examine returns those of the wanted blocks that exist, and those that are in the kernel's cache. It reads none. A
// file that cannot be examined has no blocks: it may be dropped, unlogged or not yet replayed.
func (d dataDir) examine(file segment, wanted spans) (existing, cached spans) {
	f, err := d.files.Open(d.path(file))
	if err != nil {
		return nil, nil
	}
	defer f.Close()

	info, err := f.Stat()
	if err != nil {
		return nil, nil
	}
	length := uint32(min(info.Size()/pgdata.PageSize, pgdata.SegmentPages))
	existing = wanted.without(spans{{length, pgdata.SegmentPages}})

	// The mapping is never read, so a concurrent truncation cannot cause a fault.
	mapping, err := unix.Mmap(int(f.Fd()), 0, int(length)*pgdata.PageSize, unix.PROT_READ, unix.MAP_SHARED)
	if err != nil {
		return nil, nil
	}
	defer func() { _ = unix.Munmap(mapping) }()

	for _, s := range existing.coarsen(maxGap) {
		cached, err = appendResident(cached, mapping, s)
		if err != nil {
			return nil, nil
		}
	}
	return existing, existing.without(existing.without(cached))
}

// appendResident appends the blocks of s that are in memory; see mincore(2). A page can be smaller or larger than a
// block.
func appendResident(resident spans, mapping []byte, s span) (spans, error) {
	pageSize := os.Getpagesize()
	firstPage := int(s.start) * pgdata.PageSize / pageSize
	region := mapping[firstPage*pageSize : int(s.end)*pgdata.PageSize]
	pages := make([]byte, (len(region)+pageSize-1)/pageSize)

	_, _, errno := unix.Syscall(unix.SYS_MINCORE,
		uintptr(unsafe.Pointer(&region[0])), uintptr(len(region)), uintptr(unsafe.Pointer(&pages[0])))
	if errno != 0 {
		return nil, errno
	}

	isResident := func(offset int) bool { return pages[offset/pageSize-firstPage]&1 != 0 }
	for block := s.start; block < s.end; block++ {
		if offset := int(block) * pgdata.PageSize; isResident(offset) && isResident(offset+pgdata.PageSize-1) {
			resident = resident.extend(span{block, block + 1}, 0)
		}
	}
	return resident, nil
}
