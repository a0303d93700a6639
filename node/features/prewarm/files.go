package prewarm

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"unsafe"

	"golang.org/x/sys/unix"

	"github.com/pgctl/pgctl/postgres/control"
	"github.com/pgctl/pgctl/system/userfs"
)

// The OIDs of pg_default and pg_global.
const (
	defaultTablespace = 1663
	globalTablespace  = 1664
)

// forks has the names of a relation's forks by number, without the init fork.
var forks = []string{"main", "fsm", "vm"}

// A dataDir finds the relation files of an instance, as its OS user.
type dataDir struct {
	files       userfs.Files
	root        string
	tablespaces map[uint32]string // by OID, the directory that has those of the databases
}

func openDataDir(pg *control.Instance) dataDir {
	d := dataDir{files: pg.Files(), root: pg.PGData()}
	d.tablespaces = map[uint32]string{defaultTablespace: filepath.Join(d.root, "base")}

	// A tablespace that cannot be listed is not warmed.
	dirs, _ := d.files.Glob(fmt.Sprintf("%s/pg_tblspc/*/PG_%d_*", d.root, pg.Version.Major))
	for _, dir := range dirs {
		if oid, ok := parseNumber(filepath.Base(filepath.Dir(dir))); ok {
			d.tablespaces[oid] = dir
		}
	}
	return d
}

// path returns "" for a file in an unknown tablespace.
func (d dataDir) path(file segment) string {
	name := fmt.Sprint(file.relation)
	if file.fork > 0 {
		name += "_" + forks[file.fork]
	}
	if file.number > 0 {
		name += fmt.Sprint(".", file.number)
	}

	if file.tablespace == globalTablespace {
		return filepath.Join(d.root, "global", name)
	}
	if dir, ok := d.tablespaces[file.tablespace]; ok {
		return filepath.Join(dir, fmt.Sprint(file.database), name)
	}
	return ""
}

// allBlocks returns every block that the relation files may have, for at most limit files.
func (d dataDir) allBlocks(limit int) blockSet {
	blocks := blockSet{}
	for tablespace, dir := range d.tablespaces {
		paths, _ := d.files.Glob(dir + "/*/*") // of a huge directory, a part will do
		for _, path := range paths {
			if file, ok := parseSegment(tablespace, path); ok && len(blocks) < limit {
				blocks[file] = spans{{0, segmentBlocks}}
			}
		}
	}
	return blocks
}

// parseSegment reads a path that ends in DATABASE/RELATION[_FORK][.NUMBER].
func parseSegment(tablespace uint32, path string) (segment, bool) {
	name, numberText, hasNumber := strings.Cut(filepath.Base(path), ".")
	relationText, forkName, hasFork := strings.Cut(name, "_")
	database, isDatabase := parseNumber(filepath.Base(filepath.Dir(path)))
	relation, isRelation := parseNumber(relationText)
	number, isNumber := parseNumber(numberText)
	fork := max(slices.Index(forks, forkName), 0)

	valid := isDatabase && isRelation && isNumber == hasNumber && (fork > 0) == hasFork
	return segment{database, tablespace, relation, uint32(fork), number}, valid
}

func parseNumber(text string) (uint32, bool) {
	n, err := strconv.ParseUint(text, 10, 32)
	return uint32(n), err == nil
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
	length := uint32(min(info.Size()/blockSize, segmentBlocks))
	existing = wanted.without(spans{{length, segmentBlocks}})

	// The mapping is never read, so a concurrent truncation cannot cause a fault.
	mapping, err := unix.Mmap(int(f.Fd()), 0, int(length)*blockSize, unix.PROT_READ, unix.MAP_SHARED)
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
	firstPage := int(s.start) * blockSize / pageSize
	region := mapping[firstPage*pageSize : int(s.end)*blockSize]
	pages := make([]byte, (len(region)+pageSize-1)/pageSize)

	_, _, errno := unix.Syscall(unix.SYS_MINCORE,
		uintptr(unsafe.Pointer(&region[0])), uintptr(len(region)), uintptr(unsafe.Pointer(&pages[0])))
	if errno != 0 {
		return nil, errno
	}

	isResident := func(offset int) bool { return pages[offset/pageSize-firstPage]&1 != 0 }
	for block := s.start; block < s.end; block++ {
		if offset := int(block) * blockSize; isResident(offset) && isResident(offset+blockSize-1) {
			resident = resident.extend(span{block, block + 1}, 0)
		}
	}
	return resident, nil
}
