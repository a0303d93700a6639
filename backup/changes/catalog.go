package changes

import (
	"bytes"
	"encoding/binary"
	"regexp"
	"strconv"

	"github.com/pgctl/pgctl/postgres/pgdata"
	"github.com/pgctl/pgctl/postgres/session"
)

// The catalogs that hold the names and the partitions, and the first OID that is not PostgreSQL's own.
const (
	pgClass     = 1259
	pgDatabase  = 1262
	pgNamespace = 2615
	pgInherits  = 2611

	firstUserOID = 16384
)

// The layout of pages and tuples, from PostgreSQL's storage/bufpage.h and access/htup_details.h.
const (
	tupleHeaderSize = 23

	xmaxLockOnly  = 0x80
	xminCommitted = 0x100
	xminInvalid   = 0x200
	xmaxCommitted = 0x400
	xmaxInvalid   = 0x800
	xmaxIsMulti   = 0x1000

	firstNormalXID = 3
	nameSize       = 64
)

func u16(b []byte, at int) int    { return int(binary.NativeEndian.Uint16(b[at:])) }
func u32(b []byte, at int) uint32 { return binary.NativeEndian.Uint32(b[at:]) }

// fileID identifies the main fork of a relation. Database is 0 for a shared one. It omits the tablespace, which
// ALTER DATABASE changes without a word about the relations.
type fileID struct{ Database, Node uint32 }

// place is that of a tuple: its file and its ctid.
type place struct {
	File   fileID
	Block  uint32
	Offset int
}

// row is the content of a tuple of one of those catalogs. All begin with an OID, which a name follows except in
// pg_inherits.
type row []byte

func (r row) oid() uint32 { return u32(r, 0) }

func (r row) name() string {
	name, _, _ := bytes.Cut(r[4:4+nameSize], []byte{0})
	return string(name)
}

// These are for pg_class; see catalog/pg_class.h.
func (r row) namespace() uint32  { return u32(r, 68) }
func (r row) fileNode() uint32   { return u32(r, 88) }
func (r row) tablespace() uint32 { return u32(r, 92) }

// notePersistence learns where relpersistence is, which varies with the version, from the row of pg_class about itself.
// That has an index, is not shared, and is a permanent table.
func (c *catalogs) notePersistence(r row) {
	const afterTablespace = 96
	if at := bytes.Index(r[afterTablespace:], []byte{1, 0, 'p', 'r'}); r.oid() == pgClass && at >= 0 {
		c.PersistenceAt = afterTablespace + at + 2
	}
}

// persistenceAndKind returns relpersistence and relkind, or zeros if r lacks them.
func (c *catalogs) persistenceAndKind(r row) (persistence, kind byte) {
	if at := c.PersistenceAt; at > 0 && at+1 < len(r) {
		return r[at], r[at+1]
	}
	return 0, 0
}

func (c *catalogs) isPartitioned(r row) bool {
	_, kind := c.persistenceAndKind(r)
	return kind == 'p'
}

// isTable reports whether r describes a user's ordinary or partitioned table that is not temporary.
func (c *catalogs) isTable(r row) bool {
	persistence, kind := c.persistenceAndKind(r)
	return r.oid() >= firstUserOID && persistence != 't' && (kind == 'r' || kind == 'p') &&
		!transientName.MatchString(r.name())
}

// These are for pg_inherits; see catalog/pg_inherits.h.
func (r row) parent() uint32      { return u32(r, 4) }
func (r row) isFirstParent() bool { return u32(r, 8) == 1 }

// leastRowSize keeps the methods of row within bounds.
var leastRowSize = map[uint32]int{pgClass: 120, pgDatabase: 4 + nameSize, pgNamespace: 4 + nameSize, pgInherits: 12}

// A rewrite fills a transient table, which is named after the OID of the real one and has its own OID as its file node.
var (
	transientName    = regexp.MustCompile(`^pg_temp_\d+$`)
	transientCatalog = regexp.MustCompile(`pg_temp_(\d{4})\x00`)
)

type tuple struct {
	Xmin, Xmax uint32 // Xmax is 0 unless a transaction has tried to delete it
	Row        row
}

type page map[int]tuple // by offset number

// catalogs is a copy of those catalogs in all databases, kept up to date from the WAL. Tuples that VACUUM has
// removed stay until their place is reused, since they are invisible anyway.
type catalogs struct {
	// Catalogs has the OID of a system catalog for each file node that it is known to have had in any database.
	Catalogs  map[uint32]uint32
	Files     map[fileID]map[uint32]page
	Committed map[uint32]bool // of the transactions in the tuples
	// PersistenceAt is the offset of relpersistence in a row of pg_class, or 0 while that is unknown.
	PersistenceAt int

	found map[fileID]place // where table has last found a relation
}

func newCatalogs() catalogs {
	return catalogs{
		Catalogs: map[uint32]uint32{
			pgClass:     pgClass,
			pgDatabase:  pgDatabase,
			pgNamespace: pgNamespace,
			pgInherits:  pgInherits,
		},
		Files:     map[fileID]map[uint32]page{},
		Committed: map[uint32]bool{},
	}
}

func (c *catalogs) follows(node uint32) bool { return leastRowSize[c.Catalogs[node]] > 0 }

// noteRewrites learns of the next files of catalogs from a page or tuple of pg_class.
func (c *catalogs) noteRewrites(data []byte) {
	for _, m := range transientCatalog.FindAllSubmatchIndex(data, -1) {
		if m[0] >= 4 {
			oid, _ := strconv.ParseUint(string(data[m[2]:m[3]]), 10, 32)
			c.Catalogs[u32(data, m[0]-4)] = uint32(oid)
		}
	}
}

func (c *catalogs) get(at place) (tuple, bool) {
	t, ok := c.Files[at.File][at.Block][at.Offset]
	return t, ok
}

func (c *catalogs) page(file fileID, block uint32) page {
	if c.Files[file] == nil {
		c.Files[file] = map[uint32]page{}
	}
	if c.Files[file][block] == nil {
		c.Files[file][block] = page{}
	}
	return c.Files[file][block]
}

func (c *catalogs) put(at place, t tuple) {
	catalog := c.Catalogs[at.File.Node]
	if len(t.Row) < leastRowSize[catalog] {
		return
	}
	c.page(at.File, at.Block)[at.Offset] = t
	if catalog == pgClass && c.PersistenceAt == 0 {
		c.notePersistence(t.Row)
	}
}

// putPage replaces a page with an image, without the tuples that its hint bits show to be dead.
func (c *catalogs) putPage(file fileID, block uint32, image []byte) {
	const normal = 1 // LP_NORMAL
	clear(c.page(file, block))
	for at := pgdata.PageHeaderSize; at+4 <= min(u16(image, 12), len(image)); at += 4 {
		pointer := u32(image, at)
		start := int(pointer & 0x7FFF)
		size := int(pointer >> 17)
		if pointer>>15&3 != normal || size < tupleHeaderSize || start+size > len(image) {
			continue
		}

		raw := image[start : start+size]
		t := tuple{Xmin: u32(raw, 0), Xmax: u32(raw, 4), Row: bytes.Clone(raw[min(int(raw[22]), size):])}
		mask := u16(raw, 20)
		if mask&(xmaxInvalid|xmaxLockOnly) != 0 {
			t.Xmax = 0
		}
		aborted := mask&(xminCommitted|xminInvalid) == xminInvalid
		// Without the members of a multixact, a missing name is better than an outdated one.
		deleted := t.Xmax != 0 && mask&(xmaxCommitted|xmaxIsMulti) != 0
		if aborted || deleted {
			continue
		}

		if mask&xminCommitted != 0 {
			c.Committed[t.Xmin] = true
		}
		c.put(place{file, block, (at-pgdata.PageHeaderSize)/4 + 1}, t)
	}
}

func (c *catalogs) isVisible(t tuple) bool {
	return (t.Xmin < firstNormalXID || c.Committed[t.Xmin]) && (t.Xmax == 0 || !c.Committed[t.Xmax])
}

// each yields the tuples of a catalog of one database.
func (c *catalogs) each(catalog, database uint32, yield func(place, tuple)) {
	for node, oid := range c.Catalogs {
		if oid == catalog {
			file := fileID{database, node}
			for block, p := range c.Files[file] {
				for offset, t := range p {
					yield(place{file, block, offset}, t)
				}
			}
		}
	}
}

// row returns the one with an OID, or nil unless all visible ones agree on the name.
func (c *catalogs) row(catalog, database, oid uint32) (found row) {
	ambiguous := false
	c.each(catalog, database, func(_ place, t tuple) {
		if t.Row.oid() == oid && c.isVisible(t) {
			ambiguous = ambiguous || (found != nil && found.name() != t.Row.name())
			found = t.Row
		}
	})
	if ambiguous {
		return nil
	}
	return found
}

// name returns that of c.row, or "".
func (c *catalogs) name(catalog, database, oid uint32) string {
	if r := c.row(catalog, database, oid); r != nil {
		return r.name()
	}
	return ""
}

// table returns the visible row of pg_class with a file node, or nil.
func (c *catalogs) table(file fileID) row {
	fits := func(t tuple) bool { return t.Row.fileNode() == file.Node && c.isVisible(t) }
	if t, ok := c.get(c.found[file]); ok && fits(t) {
		return t.Row
	}

	if c.found == nil {
		c.found = map[fileID]place{}
	}
	var found row
	c.each(pgClass, file.Database, func(at place, t tuple) {
		if fits(t) {
			c.found[file] = at
			found = t.Row
		}
	})
	return found
}

var plainIdentifier = regexp.MustCompile(`^[a-z_][a-z0-9_]*$`)

// display quotes a name unless it is plain.
func display(name string) string {
	if plainIdentifier.MatchString(name) {
		return name
	}
	return session.Quote(name)
}
