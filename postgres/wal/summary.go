package wal

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"math"
	"slices"

	"github.com/pgctl/pgctl/model"
)

// NoLimit is the ChangedRelation.Limit of a relation that was not created, truncated or dropped.
const NoLimit = math.MaxUint32

// Summary says which pages of main forks the WAL in a segment may have changed, like the files that summarize_wal
// writes since PostgreSQL 17. WAL does not name all changes to the other forks, nor those to the first page of a
// relation.
type Summary struct {
	Relations []ChangedRelation `json:"relations,omitempty"`
	// Databases has the OIDs of those that were created, moved or dropped. Any of their pages may have changed.
	Databases []uint32 `json:"databases,omitempty"`
	// Unknown describes a record after which any page at all may have changed.
	Unknown string `json:"unknown,omitempty"`

	// Head is the rest of a record that began in an earlier segment, and Tail the beginning of one that ends in a later
	// one; see [Between]. Of more than 512 kB, they have only the first bytes.
	Head []byte `json:"head,omitempty"`
	Tail []byte `json:"tail,omitempty"`
	// Overwrites means that a crash has cut off the record that the segment should have continued.
	Overwrites bool   `json:"overwrites,omitempty"`
	Magic      uint16 `json:"magic"` // XLOG_PAGE_MAGIC
}

// ChangedRelation is what a Summary says about one relation.
type ChangedRelation struct {
	Relation
	// Limit is the least number of pages to which it was cut. All from there on may have changed.
	Limit uint32 `json:"limit"`
	// Deltas has the numbers of the pages that records name, in order, each as a varint of the distance from the last.
	Deltas []byte `json:"deltas,omitempty"`
}

// Pages yields the numbers in Deltas.
func (c ChangedRelation) Pages(yield func(uint32) bool) {
	var page uint32
	for rest := c.Deltas; ; {
		delta, size := binary.Uvarint(rest)
		page += uint32(delta)
		if size <= 0 || !yield(page) {
			return
		}
		rest = rest[size:]
	}
}

var errEndOfSegment = errors.New("the segment ends")

// Summarize reads a segment of the given size in bytes from its beginning, and summarizes the records that begin
// between two LSNs. from must lie in the segment. It returns the errors of [Reader.Next] if the WAL ends before both
// the segment and to.
func Summarize(segment io.Reader, size int64, from, to model.LSN) (Summary, error) {
	start := from - from%model.LSN(size)
	open := func(page model.LSN) (io.ReadCloser, error) {
		if page != start {
			return nil, errEndOfSegment
		}
		return io.NopCloser(segment), nil
	}
	reader := Reader{Open: open, SegmentSize: size, SkipLongData: true}

	var s summarizer
	err := reader.readContinuation(start)
	s.Head = slices.Clone(reader.record)
	s.Magic = reader.header.magic
	if errors.Is(err, errOverwritten) {
		s.Overwrites = true
		err = nil
	}

	var record Record
	for err == nil && reader.next < to {
		err = reader.read(&record)
		if err != nil {
			s.Tail = reader.record
		} else if from <= record.Start && record.Start < to {
			s.note(&record)
		}
	}
	if err != nil && !errors.Is(err, errEndOfSegment) {
		return Summary{}, err
	}
	return s.finish(), nil
}

// Between summarizes the record that crosses from one segment into the next, if there is one. It returns ErrInvalid if
// the two do not fit together.
func Between(before, after Summary) (Summary, error) {
	if len(before.Tail) == 0 || after.Overwrites {
		return Summary{}, nil
	}

	r := Record{bytes: slices.Concat(before.Tail, after.Head), magic: after.Magic}
	switch {
	case len(after.Head) == 0 || len(r.bytes) < recordHeaderSize:
		return Summary{}, invalid("it does not continue the segment before it")
	case r.isLong():
		r.bytes = r.bytes[:recordHeaderSize]
	case checksum(r.bytes, crc32.Checksum(r.bytes[recordHeaderSize:], castagnoli)) != r.Checksum():
		return Summary{}, invalid("its first record has a wrong checksum")
	}

	var s summarizer
	s.note(&r)
	return s.finish(), nil
}

// summarizer builds a Summary.
type summarizer struct {
	Summary
	relations []*notedRelation // in the order of their first records
	byFile    map[Relation]*notedRelation
	recent    [64]*notedRelation // by the file node; it spares most lookups in byFile
	blocks    []Block
}

type notedRelation struct {
	ChangedRelation
	pages []uint32
}

func (s *summarizer) relation(r Relation) *notedRelation {
	cached := &s.recent[r.FileNode%uint32(len(s.recent))]
	if *cached != nil && (*cached).Relation == r {
		return *cached
	}

	if s.byFile == nil {
		s.byFile = map[Relation]*notedRelation{}
	}
	if s.byFile[r] == nil {
		s.byFile[r] = &notedRelation{ChangedRelation: ChangedRelation{Relation: r, Limit: NoLimit}}
		s.relations = append(s.relations, s.byFile[r])
	}
	*cached = s.byFile[r]
	return *cached
}

func (s *summarizer) note(r *Record) {
	kind := r.Kind()
	var understood bool
	switch manager := kind.manager(); {
	case manager > managerLogicalMessage: // that of an extension or of a later version
	case manager == managerStandby, manager == managerLogicalMessage:
		understood = true
	case manager == managerTransaction:
		understood = s.noteTransaction(r)
	case manager == managerStorage:
		understood = s.noteStorage(r)
	case manager == managerDatabase:
		understood = s.noteDatabase(r)
	case kind == ParameterChange:
		understood = !r.setsMinimalLevel()
	default:
		understood = !r.isLong() && s.noteBlocks(r)
	}

	if !understood && s.Unknown == "" {
		s.Unknown = fmt.Sprintf("a record of resource manager %d with operation %#x", kind>>8, byte(kind))
	}
}

func (s *summarizer) noteBlocks(r *Record) bool {
	var data []byte
	s.blocks, data = r.Parse(s.blocks[:0])
	for i := range s.blocks {
		b := &s.blocks[i]
		if b.Fork != mainFork {
			continue
		}
		noted := s.relation(b.Relation)
		if n := len(noted.pages); n == 0 || noted.pages[n-1] != b.Number {
			noted.pages = append(noted.pages, b.Number)
		}
	}
	return data != nil
}

func (s *summarizer) noteLimit(r Relation, pages uint32) {
	noted := s.relation(r)
	noted.Limit = min(noted.Limit, pages)
}

// noteTransaction notes the relations that r drops. That is a precaution, since one that takes over the file has a
// record of its own. So a long record is passed over.
func (s *summarizer) noteTransaction(r *Record) bool {
	ends := slices.Contains([]Kind{Commit, Abort, CommitPrepared, AbortPrepared}, r.Kind())
	if !ends || r.isLong() || len(r.bytes) < leastDroppingRecord {
		return true
	}

	outcome, err := r.Outcome()
	for _, dropped := range outcome.Unlinked {
		s.noteLimit(dropped, 0)
	}
	return err == nil
}

// leastDroppingRecord is the size of a header, a timestamp, xl_xact_xinfo, and a list of one relation.
const leastDroppingRecord = recordHeaderSize + 8 + 4 + 4 + relationSize

// noteStorage decodes xl_smgr_create and xl_smgr_truncate, from PostgreSQL's catalog/storage_xlog.h.
func (s *summarizer) noteStorage(r *Record) bool {
	const truncatesMainFork = 0x1 // SMGR_TRUNCATE_HEAP

	f := r.fields()
	switch r.Kind() {
	case CreateFork:
		created := f.relation()
		if f.uint32() == mainFork {
			s.noteLimit(created, 0)
		}
	case TruncateForks:
		pages := f.uint32()
		truncated := f.relation()
		if f.uint32()&truncatesMainFork != 0 {
			s.noteLimit(truncated, pages)
		}
	default:
		return false
	}
	return !f.short && len(f.rest) == 0
}

func (s *summarizer) noteDatabase(r *Record) bool {
	f := r.fields()
	s.Databases = append(s.Databases, f.uint32()) // each kind begins with that
	return !f.short && slices.Contains([]Kind{CopyDatabase, CreateDatabase, DropDatabase}, r.Kind())
}

func (s *summarizer) finish() Summary {
	for _, noted := range s.relations {
		slices.Sort(noted.pages)
		var last uint32
		for _, page := range slices.Compact(noted.pages) {
			noted.Deltas = binary.AppendUvarint(noted.Deltas, uint64(page-last))
			last = page
		}
		s.Relations = append(s.Relations, noted.ChangedRelation)
	}
	return s.Summary
}
