package changes

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/postgres/wal"
)

// state is what the WAL up to some point has left behind.
type state struct {
	Names catalogs
	Open  map[uint32]*transaction // by transaction ID, including those of subtransactions
	// Leftovers has the tables that hold the former file of another, with the OID of that; see rewrites.go.
	Leftovers map[tableID]uint32

	// Memory for reuse.
	spare  []*transaction
	blocks []wal.Block
}

func newState() *state {
	return &state{Names: newCatalogs(), Open: map[uint32]*transaction{}, Leftovers: map[tableID]uint32{}}
}

// transaction is what one has done so far.
type transaction struct {
	Deleted, Updated map[fileID]int64 // rows
	Added, Removed   map[place]row    // of the catalogs; an update does both
}

func newTransaction() *transaction {
	return &transaction{
		Deleted: map[fileID]int64{},
		Updated: map[fileID]int64{},
		Added:   map[place]row{},
		Removed: map[place]row{},
	}
}

func (s *state) open(xid uint32) *transaction {
	t := s.Open[xid]
	if t != nil {
		return t
	}

	if last := len(s.spare) - 1; last >= 0 {
		t = s.spare[last]
		s.spare = s.spare[:last]
	} else {
		t = newTransaction()
	}
	s.Open[xid] = t
	return t
}

// endHarmless ends a transaction that has only changed a few rows, and reports whether it is one. Nearly all are, so
// this allocates nothing.
func (s *state) endHarmless(e wal.Outcome) bool {
	if len(e.Subtransactions)+len(e.Unlinked) > 0 {
		return false
	}
	t := s.Open[e.XID]
	if t == nil {
		return true
	}
	if len(t.Added)+len(t.Removed) > 0 || totalRows(t.Deleted)+totalRows(t.Updated) >= api.ManyRows {
		return false
	}

	delete(s.Open, e.XID)
	clear(t.Deleted)
	clear(t.Updated)
	s.spare = append(s.spare, t)
	return true
}

func totalRows(counts map[fileID]int64) (total int64) {
	for _, n := range counts {
		total += n
	}
	return total
}

// end returns the destructive changes of a transaction that has ended, without their ID and time.
func (s *state) end(e wal.Outcome) (changes []api.DataChange) {
	whole := newTransaction()
	var touched []uint32
	for _, xid := range append([]uint32{e.XID}, e.Subtransactions...) {
		t := s.Open[xid]
		delete(s.Open, xid)
		if t == nil || !e.Committed {
			continue
		}

		for file, n := range t.Deleted {
			whole.Deleted[file] += n
		}
		for file, n := range t.Updated {
			whole.Updated[file] += n
		}
		maps.Copy(whole.Added, t.Added)
		maps.Copy(whole.Removed, t.Removed)
		if len(t.Added)+len(t.Removed) > 0 {
			touched = append(touched, xid)
		}
	}

	found := effects{}
	changes = slices.Concat(
		s.judgeCatalogs(whole, found),
		s.judgeRows(whole, api.DeleteRows, whole.Deleted, found),
		s.judgeRows(whole, api.UpdateRows, whole.Updated, found),
	)
	changes = append(changes, s.excuseHelpers(found)...)
	for key, tables := range found {
		changes = append(changes, s.describe(key, tables)...)
	}

	for _, xid := range touched { // only now, so that the names are those from before
		s.Names.Committed[xid] = true
	}
	for _, relation := range e.Unlinked {
		delete(s.Names.Files, fileOf(relation))
	}

	order := func(b, a api.DataChange) int { // backwards, since lists begin with the newest
		return cmp.Or(strings.Compare(a.Object, b.Object), cmp.Compare(a.Kind, b.Kind),
			strings.Compare(a.Unnamed, b.Unnamed), strings.Compare(a.Database, b.Database))
	}
	slices.SortFunc(changes, order)
	// A rewrite of a catalog can remove a row from two files.
	return slices.CompactFunc(changes, func(a, b api.DataChange) bool { return order(a, b) == 0 })
}

// judgeCatalogs compares the rows that existed before a transaction with those that it has written. It adds the effects
// on tables to found, and returns the other changes.
func (s *state) judgeCatalogs(t *transaction, found effects) (changes []api.DataChange) {
	type object struct{ catalog, database, oid uint32 }
	objectAt := func(at place, r row) object { return object{s.Names.Catalogs[at.File.Node], at.File.Database, r.oid()} }

	versions := map[object][]row{}
	survives := map[object]bool{}
	for at, r := range t.Added {
		o := objectAt(at, r)
		versions[o] = append(versions[o], r)
		survives[o] = survives[o] || t.Removed[at] == nil
	}
	swapped := s.noteSwaps(t)

	var gone []uint32
	for at, old := range t.Removed {
		switch o := objectAt(at, old); {
		case t.Added[at] != nil, o.catalog == pgInherits:
		case o.catalog == pgClass && !s.Names.isTable(old):
		case o.catalog == pgClass && !survives[o]:
			found.add(api.DropTable, o.database, old, 0)
		case o.catalog == pgClass && isTruncation(old, versions[o], swapped):
			found.add(api.Truncate, o.database, old, 0)
		case survives[o]:
		case o.catalog == pgDatabase:
			changes = append(changes, api.DataChange{Kind: api.DropDatabase, Database: old.name()})
			gone = append(gone, o.oid)
		case !strings.HasPrefix(old.name(), "pg_"): // which only temporary schemas may be called
			dropped := api.DataChange{Kind: api.DropSchema, Object: display(old.name())}
			changes = append(changes, s.inDatabase(dropped, o.database))
		}
	}

	for _, database := range gone {
		maps.DeleteFunc(s.Names.Files, func(file fileID, _ map[uint32]page) bool { return file.Database == database })
	}
	return changes
}

// isTruncation reports whether a table has got a new, empty file. A rewrite gives it that of another table instead,
// and SET TABLESPACE one in another tablespace.
func isTruncation(old row, versions []row, swapped map[uint32]bool) bool {
	isEmpty := func(r row) bool { return r.fileNode() != old.fileNode() && !swapped[r.fileNode()] }
	hasMoved := func(r row) bool { return r.tablespace() != old.tablespace() }
	return slices.ContainsFunc(versions, isEmpty) && !slices.ContainsFunc(versions, hasMoved)
}

// judgeRows adds the effects on tables to found, and returns the changes of files that have no known table.
func (s *state) judgeRows(
	t *transaction, kind api.ChangeKind, counts map[fileID]int64, found effects,
) (changes []api.DataChange) {
	maps.DeleteFunc(counts, func(file fileID, _ int64) bool {
		return file.Node < firstUserOID || s.Names.Catalogs[file.Node] != 0
	})
	if totalRows(counts) < api.ManyRows {
		return nil
	}

	created := map[uint32]bool{}
	for at, r := range t.Added {
		if s.Names.Catalogs[at.File.Node] == pgClass {
			created[r.fileNode()] = true
		}
	}

	for file, n := range counts {
		switch r := s.Names.table(file); {
		case r == nil && !created[file.Node] && n >= api.ManyRows:
			unnamed := api.DataChange{Kind: kind, Unnamed: fmt.Sprint("file ", file.Node), Rows: n}
			changes = append(changes, s.inDatabase(unnamed, file.Database))
		case r != nil && s.Names.isTable(r):
			found.add(kind, file.Database, r, n)
		}
	}
	return changes
}

func (s *state) ofTable(kind api.ChangeKind, database uint32, r row) api.DataChange {
	change := api.DataChange{Kind: kind, Object: s.qualify(database, r)}
	if change.Object == "" {
		change.Unnamed = fmt.Sprintf("table %s in schema %d", display(r.name()), r.namespace())
	}
	return s.inDatabase(change, database)
}

// qualify returns SCHEMA.TABLE, or "" if r is nil or its schema is unknown.
func (s *state) qualify(database uint32, r row) string {
	if r == nil {
		return ""
	}
	if schema := s.Names.name(pgNamespace, database, r.namespace()); schema != "" {
		return display(schema) + "." + display(r.name())
	}
	return ""
}

func (s *state) inDatabase(change api.DataChange, oid uint32) api.DataChange {
	change.Database = s.Names.name(pgDatabase, 0, oid)
	if change.Database == "" {
		change.Unnamed = fmt.Sprintf("%s in database %d", cmp.Or(change.Unnamed, change.Object), oid)
	}
	return change
}
