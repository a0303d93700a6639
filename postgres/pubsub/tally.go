package pubsub

import (
	"bytes"
	"hash/maphash"
)

const (
	buckets = 1 << 15
	// confirmations is how often a difference must recur to count. A row that keeps alternating between two values
	// shows the same difference in at most a quarter of the readings.
	confirmations = 16
	// maxWitnesses bounds the memory for the rows of one bucket.
	maxWitnesses = 10_000
)

// tally tells lasting differences from changes that are on their way, over successive readings of both sides.
//
// Without holding up writers, a snapshot cannot be tied to a position in a slot's stream, so the sides of a busy table
// never agree as a whole. A reading therefore adds the hashes of the publisher's rows to buckets, and subtracts those
// of the subscriber's. A bucket that comes to zero once is settled. A lasting difference leaves the same sum each time.
type tally struct {
	seed     maphash.Seed
	sums     [buckets]uint64 // of the current reading
	readings int             // that are complete
	suspects map[uint64]suspect

	watched   uint64 // the bucket of the suspect that has recurred most often
	witnesses map[uint64]witness
}

// suspect is a bucket that has never come to zero.
type suspect struct {
	sum     uint64
	repeats int
}

// witness is a hash in the watched bucket.
type witness struct {
	surplus int // on the publisher
	part    string
}

type outcome int

const (
	undecided outcome = iota
	agreeing
	differing
	restless // the rows change too fast to tell
)

func newTally() *tally {
	return &tally{seed: maphash.MakeSeed(), suspects: map[uint64]suspect{}}
}

// begin starts a reading, and discards an incomplete one.
func (t *tally) begin() {
	clear(t.sums[:])
	t.witnesses = map[uint64]witness{}
}

func (t *tally) add(text []byte, sign int, part string) {
	hash := maphash.Bytes(t.seed, text)
	t.sums[hash%buckets] += uint64(sign) * hash
	if hash%buckets == t.watched && len(t.witnesses) < maxWitnesses {
		t.witnesses[hash] = witness{t.witnesses[hash].surplus + sign, part}
	}
}

// end completes a reading. Unless counts is set, it can settle buckets but confirms none.
func (t *tally) end(counts bool) outcome {
	t.readings++
	for n, sum := range &t.sums {
		bucket := uint64(n)
		s, suspected := t.suspects[bucket]
		switch {
		case sum == 0:
			delete(t.suspects, bucket)
		case suspected && counts && sum == s.sum:
			t.suspects[bucket] = suspect{sum, s.repeats + 1}
		case suspected || t.readings == 1:
			t.suspects[bucket] = suspect{sum, s.repeats}
		}
	}

	if t.suspects[t.watched].repeats >= confirmations {
		return differing
	}
	for bucket, s := range t.suspects {
		if s.repeats > t.suspects[t.watched].repeats {
			t.watched = bucket
		}
	}

	switch {
	case len(t.suspects) == 0:
		return agreeing
	case t.readings-t.suspects[t.watched].repeats > confirmations:
		return restless
	}
	return undecided
}

// partition returns one that has a row which the other side of the table lacks, or "".
func (t *tally) partition(table string) string {
	for _, w := range t.witnesses {
		if w.surplus != 0 && w.part != table {
			return w.part
		}
	}
	return ""
}

// rowWriter adds the output of COPY to a tally. COPY sends each row in a message of its own.
type rowWriter struct {
	*tally
	sign int
	part string
	keys int // leading columns
}

// Write also adds the key by itself, since a missing row that keeps being updated has another hash each time.
func (w rowWriter) Write(row []byte) (int, error) {
	w.add(row, w.sign, w.part)

	rest := row
	for range w.keys {
		_, rest, _ = bytes.Cut(rest, []byte{'\t'})
	}
	if w.keys > 0 && len(rest) > 0 {
		w.add(row[:len(row)-len(rest)], w.sign, w.part)
	}
	return len(row), nil
}
