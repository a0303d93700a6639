package raftstore

import (
	"errors"
	"fmt"
	"io"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/hashicorp/go-memdb"
	"github.com/hashicorp/raft"
	"github.com/pgctl/pgctl/node/model"
)

// fsm is the replicated state and what applies entries to it. One goroutine applies (Raft's on a
// server, the stream's reader on an agent); everybody reads what it published last.
type fsm struct {
	log      *slog.Logger
	db       *memdb.MemDB
	derived  *derived
	replaced chan struct{} // closed when db is replaced
	current  atomic.Pointer[State]
	covered  atomic.Uint64 // entries up to here are applied, or were not for the FSM
	members  atomic.Uint64 // the last entry since the start that changed the set of servers; 0: none
	pending  atomic.Int64  // bytes applied since the last snapshot
	recent   recent
	stop     func(error) // ends this server
	behind   error       // why it ends: nothing is applied any more

	discard func(snapshot string) error // what is left of one that could not be written
}

func newFSM(log *slog.Logger) *fsm {
	f := &fsm{log: log}
	f.replace(newDB(), newDerived(), 0)
	return f
}

func newDerived() *derived { return &derived{events: map[string]int{}, carried: carried{}} }

// replace puts another database in place of everything; whoever waits is woken.
func (f *fsm) replace(db *memdb.MemDB, d *derived, index uint64) {
	old := f.replaced
	f.db, f.derived, f.replaced = db, d, make(chan struct{})
	f.recent.clear(index)
	f.publish(index)
	if old != nil {
		close(old)
	}
}

func (f *fsm) publish(index uint64) {
	before, next := f.current.Load(), make(chan struct{})
	f.derived.shared = true
	state := &State{txn: f.db.Txn(false), carried: f.derived.carried, index: index, next: next, replaced: f.replaced, end: func() { close(next) }}
	f.current.Store(state)
	if before != nil {
		before.end()
	}
}

// Apply applies one entry and returns the error of each of its units. An entry that cannot be read
// changes nothing, on every server alike.
func (f *fsm) Apply(entry *raft.Log) any {
	f.pending.Add(int64(len(entry.Data)))
	units, err := decodeEntry(entry.Data)
	if err != nil {
		f.log.Error("an entry of the log cannot be read and is left out", "index", entry.Index, "err", err)
	}
	results := make([]error, len(units))
	if f.outdated(entry.Data, units) {
		for i := range results {
			results[i] = f.behind
		}
		return results
	}
	t := f.begin(entry.Index)
	for i, unit := range units {
		results[i] = t.apply(unit)
		if model.CodeOf(results[i]) == model.CodeUnavailable && f.stop != nil { // a snapshot of a newer version is to be restored
			f.behind = results[i]
			f.stop(f.behind)
			t.txn.Abort()
			return slices.Repeat([]error{f.behind}, len(units))
		}
	}
	t.txn.Commit()
	f.recent.add(entry.Index, t.journal)
	f.publish(entry.Index)
	return results
}

// outdated stops a server that meets an entry of a newer one. To leave it out would make this state another one than the
// group's; the newer program finds the entry in the log and goes on with it.
func (f *fsm) outdated(entry []byte, units [][]byte) bool {
	if f.stop == nil || f.behind != nil {
		return f.behind != nil
	}
	if len(entry) > 0 && entry[0] > wireVersion {
		f.behind = newer("version %d of an entry", entry[0])
	}
	for _, unit := range units {
		if f.behind == nil {
			f.behind = foreign(unit)
		}
	}
	if f.behind != nil {
		f.stop(f.behind)
	}
	return f.behind != nil
}

func (f *fsm) begin(index uint64) *tx {
	return &tx{
		txn: f.db.Txn(true), base: f.current.Load().txn, latest: map[rowKey]any{}, derived: f.derived, index: index,
	}
}

// apply applies one unit, all of it or nothing.
func (t *tx) apply(unit []byte) error {
	at, cmds, err := decodeUnit(unit)
	if err != nil {
		return err
	}
	t.at = at
	mark := len(t.journal)
	for _, c := range cmds {
		if err := c.apply(t); err != nil {
			t.undo(mark)
			return err
		}
	}
	return nil
}

// StoreConfiguration learns of entries that are not for the FSM, so that nobody waits for them.
func (f *fsm) StoreConfiguration(index uint64, _ raft.Configuration) {
	f.members.Store(index)
	f.cover(index)
}

func (f *fsm) cover(index uint64) {
	for {
		old := f.covered.Load()
		if old >= index || f.covered.CompareAndSwap(old, index) {
			return
		}
	}
}

// applied is the index up to which everything is in the state.
func (f *fsm) applied() uint64 { return max(f.current.Load().index, f.covered.Load()) }

// Snapshot is cheap: the state at an index never changes.
func (f *fsm) Snapshot() (raft.FSMSnapshot, error) {
	if f.behind != nil { // or the log would lose what it lacks
		return nil, f.behind
	}
	f.pending.Store(0)
	return snapshot{f.current.Load(), f.discard}, nil
}

// Restore replaces the state by a snapshot of Raft's.
func (f *fsm) Restore(r io.ReadCloser) error {
	db, d, index, err := loadSnapshot(r, decodeStrictly) // a server's state is to be the others'
	if err != nil {
		return fmt.Errorf("the snapshot cannot be read: %w", err)
	}
	f.replace(db, d, index)
	f.members.Store(0) // who is a member came with it, and Raft does not say since when
	return nil
}

// loadSnapshot reads a snapshot into a database of its own.
func loadSnapshot(r io.Reader, read reading) (*memdb.MemDB, *derived, uint64, error) {
	db, d := newDB(), newDerived()
	txn := db.Txn(true)
	index, err := readSnapshot(r, read, func(tb *table, row any) error {
		d.follow(change{tb, nil, row})
		return txn.Insert(tb.name, row)
	})
	if err != nil {
		txn.Abort()
		return nil, nil, 0, err
	}
	txn.Commit()
	return db, d, index, nil
}

// snapshot lets Raft persist a state.
type snapshot struct {
	state   *State
	discard func(snapshot string) error
}

// Persist writes the state where Raft wants it.
func (s snapshot) Persist(sink raft.SnapshotSink) error {
	if err := writeSnapshot(sink, s.state, tables); err != nil {
		_ = sink.Cancel() // on a full disk it leaves behind what there was room for
		return errors.Join(err, s.discard(sink.ID()))
	}
	return sink.Close()
}

// Release does nothing: the state is garbage when nobody reads it.
func (snapshot) Release() {}

// How much of the recent past is kept for agents that were away for a moment.
const (
	maxRecentEntries = 2048
	maxRecentChanges = 16384
)

// recent holds the changes of the last entries, to be streamed.
type recent struct {
	mu      sync.Mutex
	entries []*delta
	changes int
	since   uint64 // the changes of every entry after this index are there
}

// delta is what one entry changed. It is encoded once, when the first agent needs it.
type delta struct {
	index   uint64
	changes []change
	encode  sync.Once
	bytes   []byte
}

func (r *recent) clear(since uint64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.entries, r.changes, r.since = nil, 0, since
}

func (r *recent) add(index uint64, changes []change) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.entries = append(r.entries, &delta{index: index, changes: changes})
	r.changes += len(changes)
	for len(r.entries) > maxRecentEntries || r.changes > maxRecentChanges && len(r.entries) > 0 {
		r.since = r.entries[0].index
		r.changes -= len(r.entries[0].changes)
		r.entries[0], r.entries = nil, r.entries[1:]
	}
}

// after returns the deltas after an index; false when they are not all there any more.
func (r *recent) after(index uint64) ([]*delta, bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if index < r.since {
		return nil, false
	}
	for i, d := range r.entries {
		if d.index > index {
			return r.entries[i:len(r.entries):len(r.entries)], true
		}
	}
	return nil, true
}

// known is the code of an error of a unit; errors of the FSM are pgctl's own.
func known(err error) *model.Error {
	if err == nil {
		return nil
	}
	if e, ok := err.(*model.Error); ok {
		return e
	}
	return model.Errorf(model.CodeOf(err), "%v", err)
}
