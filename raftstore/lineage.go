package raftstore

import (
	"crypto/sha256"
	"encoding/binary"
	"fmt"

	"github.com/hashicorp/go-memdb"
	"github.com/hashicorp/raft"
)

// Raft takes two entries with the same index and term for the same. They need not be once servers have gone back in
// time, so this file gives entries an identity that outlasts the log. See "A reverted store" in DESIGN.md.

// maxTenures is how many tenures the state remembers. An entry from before them is presumed to be part of it.
const maxTenures = 1024

// A stamp is what the Raft leader adds to each entry as it appends it.
type stamp struct {
	committed uint64 // an index that was committed at the time
	run       uint64 // random, and new at each start of a server
}

const stampLen = 16

func (s stamp) encode() []byte {
	return binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(nil, s.committed), s.run)
}

// stampOf returns the stamp of an entry, which is zero if it has none.
func stampOf(entry *raft.Log) stamp {
	if len(entry.Extensions) < stampLen {
		return stamp{}
	}
	return stamp{binary.BigEndian.Uint64(entry.Extensions), binary.BigEndian.Uint64(entry.Extensions[8:])}
}

// An entryID identifies a log entry, and with it all that precede it.
type entryID struct {
	Index  uint64 `json:"index"`
	Term   uint64 `json:"term"`
	Run    uint64 `json:"run,omitempty"`    // see stamp; 0 if unknown
	Digest uint64 `json:"digest,omitempty"` // 0 if unknown, as for the last entry of a snapshot
}

// idOf returns the ID of an entry. Its time tells it from one that a leader appends after a revert of its memory.
func idOf(entry *raft.Log) entryID {
	if entry.AppendedAt.IsZero() { // a placeholder, or the first entry of a group
		return entryID{Index: entry.Index, Term: entry.Term}
	}

	run := stampOf(entry).run
	digest := sha256.New()
	digest.Write(binary.BigEndian.AppendUint64(nil, run))
	digest.Write(binary.AppendVarint(nil, entry.AppendedAt.UnixNano()))
	digest.Write(entry.Data)
	return entryID{entry.Index, entry.Term, run, binary.BigEndian.Uint64(digest.Sum(nil))}
}

// is reports whether both are known to be the same entry.
func (e entryID) is(other entryID) bool { return e == other && e.Digest != 0 }

// collidesWith reports whether two entries with the same index differ although Raft takes them for the same.
func (e entryID) collidesWith(other entryID) bool {
	differs := func(a, b uint64) bool { return a != 0 && b != 0 && a != b }
	return e.Term == other.Term && (differs(e.Run, other.Run) || differs(e.Digest, other.Digest))
}

func (e entryID) sharesTenure(other entryID) bool { return e.Term == other.Term && e.Run == other.Run }

// contradicts reports whether two entries with the same index are known to differ.
func (e entryID) contradicts(other entryID) bool {
	return e.Term != other.Term || e.collidesWith(other)
}

// A tenure is the sequence of commands that one Raft leader has proposed in one term.
type tenure struct {
	First uint64 `json:"first"` // index of its first command
	After uint64 `json:"after"` // index of the command before that
	Term  uint64 `json:"term"`
	Run   uint64 `json:"run"`
	Group uint64 `json:"group"` // Run of the first tenure since the group was formed or recovered
}

var tenuresTable = newTable("tenures", func(t *tenure) string { return fmt.Sprintf("%020d", t.First) })

func (t tenure) has(e entryID) bool { return t.Term == e.Term && t.Run == e.Run }

// lastTenure returns the tenure of the last command, which is zero if there is none.
func lastTenure(txn *memdb.Txn) tenure {
	row, _ := txn.Last(tenuresTable.name, "id_prefix", "") // nil on error
	if last, ok := row.(*tenure); ok {
		return *last
	}
	return tenure{}
}

// recordTenure notes the tenure of the entry that t applies. after is the index of the previous state.
func (t *tx) recordTenure(entry entryID, after uint64) {
	last := lastTenure(t.base)
	if entry.Run == 0 || last.has(entry) {
		return
	}

	next := tenure{First: entry.Index, After: after, Term: entry.Term, Run: entry.Run, Group: last.Group}
	if last.Group == 0 {
		next.Group = entry.Run
	}
	t.put(tenuresTable, &next)
	t.trim(tenuresTable, count(t.txn, tenuresTable, "")-maxTenures, "id_prefix", "")
}

// tenureAt returns the tenure that an index belongs to, or false if that is older than all that s remembers.
func (s *State) tenureAt(index uint64) (found tenure, ok bool) {
	for t := range rows[tenure](s.txn, tenuresTable, "id_prefix", "") {
		if t.First > index {
			break
		}
		found = *t
		ok = true
	}
	return found, ok
}

// lastCommand returns the entry that has produced s.
func (s *State) lastCommand() entryID {
	last := lastTenure(s.txn)
	return entryID{s.index, last.Term, last.Run, s.digest}
}

// includes reports whether a command has contributed to s, as far as tenures tell.
func (s *State) includes(command entryID) bool {
	if command.Index > s.index {
		return false
	}
	t, remembered := s.tenureAt(command.Index)
	if !remembered || command.Run == 0 {
		return true
	}
	return t.has(command) && command.Index <= s.endOf(t) // between two tenures are entries without commands
}

// forkIndex returns the index of the last command that two states of one group share. If they have parted within a
// tenure, which takes a revert of the leader's memory, it is an estimate.
func forkIndex(a, b *State) uint64 {
	var shared tenure
	for t := range rows[tenure](a.txn, tenuresTable, "id_prefix", "") {
		if other, _ := value[tenure](b.txn, tenuresTable, tenuresTable.id(t)); other == *t {
			shared = *t
		}
	}

	if lastTenure(a.txn) == shared && lastTenure(b.txn) == shared {
		return shared.After
	}
	return min(a.endOf(shared), b.endOf(shared))
}

// endOf returns the index of the last command of a tenure.
func (s *State) endOf(t tenure) uint64 {
	for next := range rows[tenure](s.txn, tenuresTable, "id_prefix", "") {
		if next.First > t.First {
			return next.After
		}
	}
	return s.index
}
