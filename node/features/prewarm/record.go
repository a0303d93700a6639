package prewarm

import (
	"bytes"
	"cmp"
	"compress/flate"
	"encoding/binary"
	"errors"
	"slices"

	"github.com/pgctl/pgctl/internal/untrusted"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/handover"
	"github.com/pgctl/pgctl/postgres/pgdata"
)

const (
	// Limits of one tier. In base64, all tiers together stay below handover.MaxSectionSize.
	maxPackedBytes = 60 << 10
	maxPlainBytes  = 2 << 20
	// maxGap is the most cold blocks that a coarse list includes to join two hot ones. Beyond that, loading the gaps
	// would take more memory than leaving blocks out costs.
	maxGap = 32
)

var section = handover.Section[record]{Name: "hot-blocks"}

var errMalformed = errors.New("the list of hot blocks is malformed")

// A record is what a primary tells its standbys.
type record struct {
	// Epoch is that in which the sender was primary. The epoch of the entry is later if it was deposed during a scan.
	Epoch model.Epoch `json:"epoch"`
	// Round rises while the primary has work, so that standbys check their caches even if the blocks are the same.
	Round uint64        `json:"round"`
	Tiers [tiers][]byte `json:"tiers"` // see pack
	// Inherits is true if Tiers include the blocks of the previous primary.
	Inherits bool `json:"inherits,omitempty"`
}

func (r record) isEmpty() bool { return r.Round == 0 }

// currentRecord returns the record of the host that has the primary in an epoch, or an empty one.
func currentRecord(entries []handover.Entry[record], host string, epoch model.Epoch) record {
	for _, e := range entries {
		if e.Host == host && e.Value.Epoch == epoch {
			return e.Value
		}
	}
	return record{}
}

func (h hotSet) pack() (packed [tiers][]byte) {
	for tier, blocks := range h {
		packed[tier] = pack(blocks)
	}
	return packed
}

func (r record) unpack() (h hotSet, err error) {
	for tier, packed := range r.Tiers {
		h[tier], err = unpack(packed)
		if err != nil {
			return hotSet{}, err
		}
	}
	return h, nil
}

// pack returns blocks in at most maxPackedBytes. If they do not fit, it first fills the gaps between them, and then
// leaves out the files in which they are most scattered.
func pack(blocks blockSet) []byte {
	files := blocks.segments()
	for gap := uint32(0); gap <= maxGap; gap = max(4*gap, 2) {
		if packed, ok := compress(encode(blocks, files, gap)); ok {
			return packed
		}
	}

	density := map[segment]int64{}
	for file, all := range blocks {
		density[file] = all.bytes() / int64(len(all.coarsen(maxGap))+1)
	}
	slices.SortStableFunc(files, func(a, b segment) int { return cmp.Compare(density[b], density[a]) })

	for {
		files = files[:len(files)*2/3]
		kept := slices.SortedFunc(slices.Values(files), compareSegments)
		if packed, ok := compress(encode(blocks, kept, maxGap)); ok {
			return packed
		}
	}
}

// encode writes varints: for each file its identity and its number of spans, and for each span the distance from the
// previous one and its length. A relation is written as the difference from the previous one, modulo 2^32.
func encode(blocks blockSet, files []segment, gap uint32) (plain []byte) {
	put := func(numbers ...uint32) {
		for _, n := range numbers {
			plain = binary.AppendUvarint(plain, uint64(n))
		}
	}

	var relation uint32
	for _, file := range files {
		coarse := blocks[file].coarsen(gap)
		put(file.database, file.tablespace, file.relation-relation, file.fork, file.number, uint32(len(coarse)))
		relation = file.relation

		var end uint32
		for _, s := range coarse {
			put(s.start-end, s.end-s.start)
			end = s.end
		}
	}
	return plain
}

// compress returns false if its input or its result is too large.
func compress(plain []byte) ([]byte, bool) {
	if len(plain) > maxPlainBytes {
		return nil, false
	}

	var packed bytes.Buffer
	w, _ := flate.NewWriter(&packed, flate.BestSpeed) // the level is valid, and a buffer takes all writes
	_, _ = w.Write(plain)
	_ = w.Close()
	return packed.Bytes(), packed.Len() <= maxPackedBytes
}

// unpack reverses pack. It fails with errMalformed.
func unpack(packed []byte) (blockSet, error) {
	plain, err := untrusted.ReadAll(flate.NewReader(bytes.NewReader(packed)), maxPlainBytes)
	if err != nil {
		return nil, errMalformed
	}

	truncated := false
	next := func() uint32 {
		n, size := binary.Uvarint(plain)
		truncated = truncated || size <= 0
		plain = plain[max(size, 0):]
		return uint32(n)
	}

	blocks := blockSet{}
	var file segment
	for len(plain) > 0 {
		file = segment{database: next(), tablespace: next(), relation: file.relation + next(), fork: next(), number: next()}
		all, ok := decodeSpans(next)
		if !ok || truncated || !file.inWarmedFork() {
			return nil, errMalformed
		}
		blocks[file] = all
	}
	return blocks, nil
}

func decodeSpans(next func() uint32) (all spans, ok bool) {
	var end uint64
	for range next() {
		start := end + uint64(next())
		end = start + uint64(next())
		if end == start || end > pgdata.SegmentPages {
			return nil, false
		}
		all = append(all, span{uint32(start), uint32(end)})
	}
	return all, true
}
