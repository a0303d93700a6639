package pgdata

import (
	"cmp"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// A Fork is one of the parts in which a relation is stored. Its value is PostgreSQL's ForkNumber.
type Fork uint32

// The forks of a relation.
const (
	MainFork Fork = iota
	FreeSpaceMap
	VisibilityMap
	InitFork // the empty state of an unlogged relation
)

var forkNames = []string{"main", "fsm", "vm", "init"}

// String returns the name of the fork in file names and SQL functions, or its number if it is unknown.
func (f Fork) String() string {
	if f > InitFork {
		return fmt.Sprint(uint32(f))
	}
	return forkNames[f]
}

// IsMap reports whether the fork is the free space map or the visibility map, which PostgreSQL can rebuild.
func (f Fork) IsMap() bool { return f == FreeSpaceMap || f == VisibilityMap }

// A RelationFile identifies one segment of one fork of a table, index or sequence.
type RelationFile struct {
	Tablespace uint32
	Database   uint32 // 0 for a shared catalog
	FileNode   uint32
	Fork       Fork
	Segment    uint32 // 0 for the first
	Temporary  bool   // the relation belongs to one session
}

// IsMain reports whether the file belongs to the main fork of a relation that is not temporary.
func (f RelationFile) IsMain() bool { return f.Fork == MainFork && !f.Temporary }

// FirstPage returns the number, within its fork, of the first page of the file.
func (f RelationFile) FirstPage() int64 { return int64(f.Segment) * SegmentPages }

// relationPath captures the tablespace, the database, the prefix of a temporary relation, the file node, the fork and
// the segment.
var relationPath = regexp.MustCompile(
	`^(?:global|(?:base|pg_tblspc/(\d+)/PG_[^/]+)/(\d+))/(t\d+_)?(\d+)(?:_(fsm|vm|init))?(?:\.(\d+))?$`)

// ParseRelationFile parses a path relative to the data directory, such as "base/5/16384_vm.1". It returns false for any
// other kind of file, and if a number exceeds 32 bits.
func ParseRelationFile(name string) (RelationFile, bool) {
	m := relationPath.FindStringSubmatch(name)
	if m == nil {
		return RelationFile{}, false
	}

	inRange := true
	number := func(digits string) uint32 {
		n, err := strconv.ParseUint(cmp.Or(digits, "0"), 10, 32)
		inRange = inRange && err == nil
		return uint32(n)
	}
	file := RelationFile{
		Tablespace: number(m[1]),
		Database:   number(m[2]),
		Temporary:  m[3] != "",
		FileNode:   number(m[4]),
		Fork:       Fork(slices.Index(forkNames, cmp.Or(m[5], MainFork.String()))),
		Segment:    number(m[6]),
	}
	if !inRange {
		return RelationFile{}, false
	}

	switch {
	case strings.HasPrefix(name, GlobalDir):
		file.Tablespace = GlobalTablespace
	case strings.HasPrefix(name, BaseDir):
		file.Tablespace = DefaultTablespace
	}
	return file, true
}

// SegmentPath returns the path of one file of a relation. first is the path of the first segment of its main fork, as
// pg_relation_filepath returns it.
func SegmentPath(first string, fork Fork, segment uint32) string {
	name := first
	if fork != MainFork {
		name += "_" + fork.String()
	}
	if segment > 0 {
		name += fmt.Sprint(".", segment)
	}
	return name
}

// FirstSegment returns the path of the first segment of the fork to which a relation file belongs. Both paths are
// relative to the data directory.
func FirstSegment(name string) string {
	first, _, _ := strings.Cut(name, ".")
	return first
}
