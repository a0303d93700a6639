package prewarm

import (
	"cmp"
	"maps"
	"slices"

	"github.com/pgctl/pgctl/postgres/pgdata"
)

// A segment identifies one file of a relation. It has only numbers, so another host cannot name any other file.
type segment struct {
	database, tablespace, relation, fork, number uint32
}

// inWarmedFork is false for the init fork, and for a number that is no fork.
func (s segment) inWarmedFork() bool { return pgdata.Fork(s.fork) < pgdata.InitFork }

func compareSegments(a, b segment) int {
	return cmp.Or(
		cmp.Compare(a.database, b.database),
		cmp.Compare(a.tablespace, b.tablespace),
		cmp.Compare(a.relation, b.relation),
		cmp.Compare(a.fork, b.fork),
		cmp.Compare(a.number, b.number),
	)
}

// A span is the blocks of a segment from start up to, but not including, end.
type span struct{ start, end uint32 }

func (s span) bytes() int64 { return int64(s.end-s.start) * pgdata.PageSize }

// spans are sorted, not empty, and do not overlap.
type spans []span

func (all spans) bytes() (total int64) {
	for _, s := range all {
		total += s.bytes()
	}
	return total
}

// extend appends s, which must not start before the last span. It joins the two if at most gap blocks lie between.
func (all spans) extend(s span, gap uint32) spans {
	if last := len(all) - 1; last >= 0 && s.start <= all[last].end+gap {
		all[last].end = max(all[last].end, s.end)
		return all
	}
	return append(all, s)
}

// coarsen returns the spans with all gaps of at most gap blocks filled.
func (all spans) coarsen(gap uint32) (coarse spans) {
	for _, s := range all {
		coarse = coarse.extend(s, gap)
	}
	return coarse
}

func (all spans) union(other spans) spans {
	both := slices.Concat(all, other)
	slices.SortFunc(both, func(a, b span) int { return cmp.Compare(a.start, b.start) })
	return both.coarsen(0)
}

func (all spans) without(other spans) (rest spans) {
	for _, s := range all {
		for len(other) > 0 && other[0].start < s.end {
			if other[0].start > s.start {
				rest = append(rest, span{s.start, other[0].start})
			}
			s.start = max(s.start, other[0].end)
			if other[0].end > s.end {
				break // it may reach into the next span too
			}
			other = other[1:]
		}
		if s.start < s.end {
			rest = append(rest, s)
		}
	}
	return rest
}

// first returns the leading blocks that fit into limit bytes.
func (all spans) first(limit int64) (leading spans) {
	for _, s := range all {
		if limit < pgdata.PageSize {
			break
		}
		s.end = s.start + uint32(min(s.bytes(), limit)/pgdata.PageSize)
		leading = append(leading, s)
		limit -= s.bytes()
	}
	return leading
}

// split returns the same blocks in spans of at most limit blocks.
func (all spans) split(limit uint32) (pieces spans) {
	for _, s := range all {
		for start := s.start; start < s.end; start += limit {
			pieces = append(pieces, span{start, min(start+limit, s.end)})
		}
	}
	return pieces
}

// A blockSet is a set of blocks of an instance.
type blockSet map[segment]spans

func (b blockSet) segments() []segment { return slices.SortedFunc(maps.Keys(b), compareSegments) }

// The tiers of a hotSet, the most valuable first. They may overlap.
const (
	tierReused   = iota // in shared buffers, and used repeatedly
	tierBuffered        // in shared buffers
	tierCached          // in the kernel's cache
	tiers
)

// A hotSet is the blocks that a primary has in memory, by tier.
type hotSet [tiers]blockSet

func newHotSet() hotSet { return hotSet{{}, {}, {}} }

// include adds the blocks of other.
func (h hotSet) include(other hotSet) {
	for tier, blocks := range other {
		for file, added := range blocks {
			h[tier][file] = h[tier][file].union(added)
		}
	}
}
