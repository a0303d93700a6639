package fsm

import (
	"cmp"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/hashicorp/go-memdb"

	"github.com/pgctl/pgctl/model"
)

// table holds the memdb schema and JSON decoder of one row type. Rows are pointers and are immutable once
// inserted.
type table struct {
	name   string
	schema *memdb.TableSchema
	id     func(row any) string
	decode func(data []byte, unmarshal unmarshalFunc) (any, error)
}

// index is a non-unique secondary index. Rows with an empty key are not indexed.
type index[T any] struct {
	name string
	key  func(*T) string
}

func newTable[T any](name string, id func(*T) string, indexes ...index[T]) *table {
	all := map[string]*memdb.IndexSchema{"id": {Name: "id", Unique: true, Indexer: keyIndexer[T](id)}}
	for _, i := range indexes {
		all[i.name] = &memdb.IndexSchema{Name: i.name, AllowMissing: true, Indexer: keyIndexer[T](i.key)}
	}

	return &table{
		name:   name,
		schema: &memdb.TableSchema{Name: name, Indexes: all},
		id:     func(row any) string { return id(row.(*T)) },
		decode: func(data []byte, unmarshal unmarshalFunc) (any, error) {
			row := new(T)
			return row, unmarshal(data, row)
		},
	}
}

// keyIndexer indexes rows by a string, without the reflection of memdb's own indexers.
type keyIndexer[T any] func(*T) string

// FromObject implements memdb.SingleIndexer. The terminator keeps one key from being a prefix of another.
func (k keyIndexer[T]) FromObject(row any) (bool, []byte, error) {
	key := k(row.(*T))
	return key != "", []byte(key + "\x00"), nil
}

// FromArgs implements memdb.Indexer.
func (k keyIndexer[T]) FromArgs(args ...any) ([]byte, error) {
	return []byte(args[0].(string) + "\x00"), nil
}

// PrefixFromArgs implements memdb.PrefixIndexer.
func (k keyIndexer[T]) PrefixFromArgs(args ...any) ([]byte, error) {
	return []byte(args[0].(string)), nil
}

// tables lists all tables. A table's position is its tag in snapshots and streams, so only append to this
// list.
var tables = []*table{
	settingsTable, hostsTable, clustersTable, leadershipsTable, instancesTable, secretsTable, eventsTable,
	topicsTable, restoresTable, purgedTable, tokensTable, auditEntriesTable,
	caTable, certificatesTable, keyringTable, sealedKeysTable, virtualIPPoolsTable, reservationsTable, namedSecretsTable,
	teamsTable, postgresTeamsTable, gitSyncsTable, rolloutsTable, operationsTable, seriesTable,
	safeguardsTable, revokedTokensTable, secretKeyTable, webhooksTable, disksTable, repositoriesTable,
	tenuresTable, revertsTable, approvalsTable, levelsTable, classesTable, fleetRolloutsTable,
}

func newDB() *memdb.MemDB {
	schema := &memdb.DBSchema{Tables: map[string]*memdb.TableSchema{}}
	for _, t := range tables {
		schema.Tables[t.name] = t.schema
	}
	db, err := memdb.NewMemDB(schema)
	if err != nil {
		panic(err) // the schema is static
	}

	// Every watcher watches this row. It must exist, because a memdb watch on a missing row also fires for
	// its neighbors.
	txn := db.Txn(true)
	if err := txn.Insert(topicsTable.name, &topicChange{Topic: topicRestored}); err != nil {
		panic(err)
	}
	txn.Commit()
	return db
}

// change is a row modification: before is nil for an insert, and after is nil for a delete.
type change struct {
	table         *table
	before, after any
}

// rowKey identifies a row.
type rowKey struct {
	table *table
	key   string
}

// tx is the transaction that applies one Raft entry. A failed unit is rolled back using the journal, without
// affecting the entry's other units.
type tx struct {
	txn     *memdb.Txn
	base    *memdb.Txn     // the state before the entry
	latest  map[rowKey]any // rows changed since base (nil if deleted); reading txn would slow its writes
	derived *derived
	index   uint64    // of the Raft entry
	at      time.Time // of the unit, from its proposer
	seq     int       // events so far in this entry
	journal []change
}

// put inserts or replaces a row, which must not be changed afterwards.
func (t *tx) put(tb *table, row any) { t.set(change{tb, t.lookup(tb, tb.id(row)), row}) }

// drop removes a row.
func (t *tx) drop(tb *table, row any) { t.set(change{tb, row, nil}) }

// dropPrefix removes the rows whose keys begin with prefix.
func (t *tx) dropPrefix(tb *table, prefix string) {
	for row := range scan[any](t.txn, tb, "id_prefix", prefix) {
		t.drop(tb, row)
	}
}

// count returns the number of rows whose keys begin with prefix.
func count(txn *memdb.Txn, tb *table, prefix string) (n int) {
	for range scan[any](txn, tb, "id_prefix", prefix) {
		n++
	}
	return n
}

// trim drops the first n rows that match key in the given index.
func (t *tx) trim(tb *table, n int, index, key string) {
	if n <= 0 {
		return
	}
	for row := range scan[any](t.txn, tb, index, key) {
		t.drop(tb, row)
		n--
		if n == 0 {
			return
		}
	}
}

func (t *tx) set(c change) {
	t.journal = append(t.journal, c)
	t.write(c)
}

// write applies c to memdb and the derived data. memdb fails only for an unknown table or a row without a
// key, which command validation rules out.
func (t *tx) write(c change) {
	var err error
	row := c.after
	if row != nil {
		err = t.txn.Insert(c.table.name, row)
	} else {
		row = c.before
		err = t.txn.Delete(c.table.name, row)
	}
	if err != nil {
		panic(err)
	}

	t.latest[rowKey{c.table, c.table.id(row)}] = c.after
	t.derived.update(c)
}

// undo rolls back the journal to length mark.
func (t *tx) undo(mark int) {
	for i := len(t.journal) - 1; i >= mark; i-- {
		c := t.journal[i]
		t.write(change{c.table, c.after, c.before})
	}
	t.journal = t.journal[:mark]
}

// lookup returns the row with the given key, or nil.
func (t *tx) lookup(tb *table, key string) any {
	if row, ok := t.latest[rowKey{tb, key}]; ok {
		return row
	}
	row, _ := t.base.First(tb.name, "id", key) // nil on error
	return row
}

// find is a typed lookup.
func find[T any](t *tx, tb *table, key string) *T {
	row, _ := t.lookup(tb, key).(*T)
	return row
}

// get returns the row with the given key from a read transaction, or nil.
func get[T any](txn *memdb.Txn, tb *table, key string) *T {
	found, _ := txn.First(tb.name, "id", key) // nil on error
	row, _ := found.(*T)
	return row
}

// touch marks a topic as changed by this entry, which wakes its watchers.
func (t *tx) touch(topic Topic) {
	if old := find[topicChange](t, topicsTable, string(topic)); old == nil || old.Index != t.index {
		t.put(topicsTable, &topicChange{topic, t.index})
	}
}

// forget deletes the topic of a removed cluster or host and wakes its watchers.
func (t *tx) forget(topic Topic) {
	if old := find[topicChange](t, topicsTable, string(topic)); old != nil {
		t.drop(topicsTable, old)
	}
	t.touch(topicGone)
}

// touchCluster touches the topics of a cluster and of the hosts of its instances.
func (t *tx) touchCluster(name string) {
	t.touch(ClusterTopic(name))
	for i := range rows[model.Instance](t.txn, instancesTable, "id_prefix", name+"\x00") {
		t.touch(HostTopic(i.Host))
	}
}

// derived caches data that would be expensive to compute from the rows. Only the goroutine that applies
// entries uses it.
type derived struct {
	ports        map[int]int    // cluster count by port
	events       map[string]int // event count by cluster; "" for events without one
	ownerEvents  map[model.Owner]int
	totalEvents  int
	auditEntries int
	auditBytes   map[string]int // by auditGroup
	byHost       hostIndex
	shared       bool // byHost is referenced by a published State and must be copied on write
}

// hostIndex maps a host to its instances, sorted by cluster and name. The slices are immutable. A memdb index
// would take a fifth of the memory in a large installation.
type hostIndex map[string][]*model.Instance

func (d *derived) update(c change) {
	switch c.table {
	case clustersTable:
		d.countPorts(c.before, -1)
		d.countPorts(c.after, +1)
	case instancesTable:
		d.indexInstance(c.before, false)
		d.indexInstance(c.after, true)
	case eventsTable:
		d.countEvent(c.before, -1)
		d.countEvent(c.after, +1)
	case auditEntriesTable:
		d.countAuditEntry(c.before, -1)
		d.countAuditEntry(c.after, +1)
	}
}

func (d *derived) countPorts(row any, n int) {
	c, ok := row.(*model.Cluster)
	if !ok {
		return
	}

	for _, port := range c.Ports(0) {
		tally(&d.ports, port, n)
	}
}

func (d *derived) indexInstance(row any, present bool) {
	i, ok := row.(*model.Instance)
	if !ok {
		return
	}
	if d.shared {
		d.byHost = maps.Clone(d.byHost)
		d.shared = false
	}

	all := d.byHost[i.Host]
	at, found := slices.BinarySearchFunc(all, i, func(a, b *model.Instance) int {
		return cmp.Or(strings.Compare(a.Cluster, b.Cluster), strings.Compare(a.Name, b.Name))
	})
	next := append(make([]*model.Instance, 0, len(all)+1), all[:at]...)
	if present {
		next = append(next, i)
	}
	if found {
		at++
	}
	next = append(next, all[at:]...)

	if len(next) == 0 {
		delete(d.byHost, i.Host)
	} else {
		d.byHost[i.Host] = next
	}
}

func (d *derived) countEvent(row any, n int) {
	e, ok := row.(*model.Event)
	if !ok {
		return
	}
	d.totalEvents += n
	tally(&d.events, e.Cluster, n)
	tally(&d.ownerEvents, chargedTo(e), n)
}

func (d *derived) countAuditEntry(row any, n int) {
	if e, ok := row.(*model.AuditEntry); ok {
		d.auditEntries += n
		tally(&d.auditBytes, auditGroup(e), n*auditSize(e))
	}
}

// tally adds n to a count, and keeps none that is zero.
func tally[K comparable](counts *map[K]int, key K, n int) {
	if *counts == nil {
		*counts = map[K]int{}
	}
	(*counts)[key] += n
	if (*counts)[key] == 0 {
		delete(*counts, key)
	}
}

// freePort returns the lowest unassigned port in [first, last], or 0 if there is none.
func (d *derived) freePort(first, last int) int {
	for p := first; p <= last; p++ {
		if d.ports[p] == 0 {
			return p
		}
	}
	return 0
}
