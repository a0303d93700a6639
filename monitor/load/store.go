package load

import (
	"errors"
	"os"
	"path/filepath"

	"github.com/pgctl/pgctl/monitor/history"
)

const (
	// Retention is how long periods are kept: 30 days, and one more to compare with.
	Retention = 31 * 24 * Hour
	// MaxSize limits the files of an instance, in bytes. Beyond it, the oldest minutes go first, since they take the most.
	MaxSize = 48_000_000

	// How many queries a period keeps.
	queriesPerMinute = 30
	queriesPerSum    = 60

	// Names of the streams.
	minutes     = "minutes"
	hours       = "hours"
	quarterDays = "quarter-days"
)

// A tier is a stream whose periods are sums of those of a finer one.
type tier struct {
	name, source string
	length       int64 // of a period
}

// tiers begins with the finest.
var tiers = [...]tier{{hours, minutes, Hour}, {quarterDays, hours, quarterDay}}

// A Writer adds to the history of one instance. It is not safe for concurrent use, but [Read] may run beside it.
type Writer struct {
	dir     string
	history *history.Writer
	last    int64             // time of the last record of a minute
	summed  [len(tiers)]int64 // the periods before this have their records
}

// NewWriter opens or creates the history in dir. It fails like [history.NewWriter], and the Writer must then not be
// used.
func NewWriter(dir string) (*Writer, error) {
	h, err := history.NewWriter(dir)
	w := &Writer{dir: dir, history: h}
	for n, t := range tiers {
		w.summed[n] = t.summedUntil(dir)
	}
	return w, err
}

func stream(dir, name string) history.Reader { return history.Reader(filepath.Join(dir, name)) }

// summedUntil returns the end of the last period that has a record, or 0.
func (t tier) summedUntil(dir string) int64 {
	if start, ok := stream(dir, t.name).Newest(); ok {
		return start/t.length*t.length + t.length
	}
	return 0
}

// Add saves the period of a minute, sums up the longer ones that have ended, and removes what is too old or large.
// It takes all three steps and joins their file errors. A period must not be added again after an error, since it may
// have been saved.
func (w *Writer) Add(p *Period) error {
	var err error
	for n, t := range tiers {
		if start := p.Start / t.length * t.length; start > w.summed[n] {
			// If that fails for a period, only a short range shows it: a second attempt could count a part twice.
			err = errors.Join(err, w.sum(t, w.summed[n], start))
			w.summed[n] = start
		}
	}

	w.last++
	if w.last/Minute*Minute != p.Start { // the times of records must differ
		w.last = p.Start
	}
	return errors.Join(err, w.append(minutes, w.last, p, queriesPerMinute), w.Trim(p.Start))
}

func (w *Writer) append(stream string, at int64, p *Period, queries int) error {
	summary, detail := p.encode(queries)
	return w.history.Append(stream, at, summary, func(bool) []byte { return detail })
}

// sum reads the finer periods back from the disk, so that a restart of the daemon loses none.
func (w *Writer) sum(t tier, from, to int64) (err error) {
	var sums [2]*Period // as a standby and as the primary
	flush := func() {
		for n, sum := range sums {
			if sum != nil {
				err = errors.Join(err, w.append(t.name, sum.Start+int64(n), sum, queriesPerSum))
			}
		}
		clear(sums[:])
		w.history.EndSegment(t.name) // summedUntil relies on a segment having one period
	}

	var start int64
	for r := range stream(w.dir, t.source).Records(from, to-1, history.All) {
		p, ok := decodeHead(r)
		if !ok {
			continue
		}
		if p.Start/t.length*t.length != start {
			flush()
			start = p.Start / t.length * t.length
		}

		role := 0
		if p.Primary {
			role = 1
		}
		if sums[role] == nil {
			sums[role] = NewPeriod(start, p.Primary)
		}

		sum := sums[role]
		sum.Seconds += p.Seconds
		sum.Cores = p.Cores
		sum.Vitals.Add(p.Vitals)
		for n, table := range sum.Tables {
			decodeTable(r.Detail, n, func(name []byte, u Usage) { table.Add(string(name), u) })
		}
	}
	flush()
	return err
}

// Trim removes what has expired by now or exceeds MaxSize, and the directory once it is empty. It fails like
// [history.Writer.Trim].
func (w *Writer) Trim(now int64) error {
	err := w.history.Trim(now-Retention, MaxSize)
	_ = os.Remove(w.dir) // fails unless it is empty
	return err
}
