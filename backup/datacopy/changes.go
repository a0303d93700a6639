package datacopy

import (
	"math"

	"github.com/pgctl/pgctl/postgres/pgdata"
	"github.com/pgctl/pgctl/postgres/wal"
)

const pagesPerBlock = BlockSize / pgdata.PageSize

// Changes tells which blocks of a data directory a stretch of WAL has left alone. Any instance that is at the end of
// the stretch has the same rows in them as any other had at its start. A block may have changed if:
//
//   - it is not in the main fork of a relation, or is the first of its file;
//   - a record names one of its pages;
//   - it lies beyond a length to which the relation was cut, which is 0 if that was created or dropped;
//   - its database was created, moved or dropped.
//
// Files also grow without WAL, so that holds only for a block that both instances have whole. Changes takes at most one
// bit per block, however long the stretch is. For small files, see Untouched.
type Changes struct {
	relations map[wal.Relation]*relationChanges
	databases map[uint32]bool
}

type relationChanges struct {
	isNamed bool     // by any record
	blocks  int64    // that it has whole
	limit   int64    // the first block that a cut has touched
	named   []uint64 // a bit for each block; nil if none is set
}

// HasUsualLayout reports whether pages and files have the sizes that Changes assumes.
func HasUsualLayout(c wal.ControlData) bool {
	return c.BlockSize == pgdata.PageSize && c.BlocksPerFile == pgdata.SegmentPages
}

// NewChanges returns that of no WAL at all, for the result of List.
func NewChanges(files []Extent) *Changes {
	c := &Changes{relations: map[wal.Relation]*relationChanges{}, databases: map[uint32]bool{}}
	for _, f := range files {
		id, first, ok := parseMainFork(f.Path)
		if !ok {
			continue
		}

		if c.relations[id] == nil {
			c.relations[id] = &relationChanges{limit: wal.NoLimit}
		}
		r := c.relations[id]
		r.blocks = max(r.blocks, first+f.Size/BlockSize)
	}
	return c
}

// parseMainFork returns the relation whose main fork has a file, and the block of it at which the file begins.
func parseMainFork(name string) (id wal.Relation, first int64, ok bool) {
	file, ok := pgdata.ParseRelationFile(name)
	if !ok || !file.IsMain() || file.FirstPage() > math.MaxUint32 {
		return id, 0, false
	}
	id = wal.Relation{Tablespace: file.Tablespace, Database: file.Database, FileNode: file.FileNode}
	return id, file.FirstPage() / pagesPerBlock, true
}

// Add extends the stretch. The order of summaries does not matter. It ignores wal.Summary.Unknown.
func (c *Changes) Add(s wal.Summary) {
	for _, oid := range s.Databases {
		c.databases[oid] = true
	}

	for _, changed := range s.Relations {
		r := c.relations[changed.Relation]
		if r == nil {
			continue
		}
		r.isNamed = true
		r.limit = min(r.limit, int64(changed.Limit/pagesPerBlock))
		for page := range changed.Pages {
			r.name(int64(page / pagesPerBlock))
		}
	}
}

func (r *relationChanges) name(block int64) {
	if block >= r.blocks {
		return
	}
	if r.named == nil {
		r.named = make([]uint64, r.blocks/64+1)
	}
	r.named[block/64] |= 1 << (block % 64)
}

func (r *relationChanges) hasChanged(block int64) bool {
	return r.named != nil && r.named[block/64]&(1<<(block%64)) != 0
}

// Unchanged reports for each whole block of an extent whether the WAL has left it alone. It returns nil if that is so
// for none, as it is if c is nil. It is safe for concurrent use.
func (c *Changes) Unchanged(e Extent) []bool {
	if c == nil {
		return nil
	}
	id, first, ok := parseMainFork(e.Path)
	r := c.relations[id]
	if !ok || r == nil || c.databases[id.Database] {
		return nil
	}

	unchanged := make([]bool, e.Size/BlockSize)
	for i := range unchanged {
		block := first + e.Offset/BlockSize + int64(i)
		unchanged[i] = block != first && block < min(r.blocks, r.limit) && !r.hasChanged(block)
	}
	return unchanged
}

// Untouched reports whether e is a whole file of a relation that no record names. If its size has not changed either,
// it is as good as it was, including its first block and its maps:
//
//   - A bit of the visibility map changes with a record that names its page.
//   - A sequence writes a record for its first value after each checkpoint, and so after the start of a backup.
//   - The free space map and the first page of an SP-GiST index can differ, but only in hints.
//
// It returns false if c is nil, and is safe for concurrent use.
func (c *Changes) Untouched(e Extent) bool {
	if c == nil || e.Offset != 0 || !e.last {
		return false
	}
	file, ok := pgdata.ParseRelationFile(e.Path)
	r := c.relations[wal.Relation{Tablespace: file.Tablespace, Database: file.Database, FileNode: file.FileNode}]
	return ok && (file.IsMain() || file.Fork.IsMap()) && r != nil && !r.isNamed && !c.databases[file.Database]
}
