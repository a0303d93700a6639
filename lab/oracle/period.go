package oracle

import (
	"slices"
	"time"
)

// Period is a span of time that includes both of its ends.
type Period struct{ From, To time.Time }

// At returns the period that consists of t.
func At(t time.Time) Period { return Period{t, t} }

// String returns the times of day in UTC, as PostgreSQL logs them.
func (p Period) String() string {
	const layout = "15:04:05.000000"
	if p.From.Equal(p.To) {
		return p.From.UTC().Format(layout)
	}
	return p.From.UTC().Format(layout) + ".." + p.To.UTC().Format(layout)
}

// nearest returns the time in p that is closest to t.
func (p Period) nearest(t time.Time) time.Time {
	switch {
	case t.Before(p.From):
		return p.From
	case t.After(p.To):
		return p.To
	}
	return t
}

// Since returns the parts of periods from t on.
func Since(periods []Period, t time.Time) (rest []Period) {
	for _, p := range periods {
		if !p.To.Before(t) {
			rest = append(rest, Period{p.nearest(t), p.To})
		}
	}
	return rest
}

// Uncovered returns the periods of promised that windows do not cover completely.
func Uncovered(promised, windows []Period) (lost []Period) {
	windows = slices.SortedFunc(slices.Values(windows), func(a, b Period) int { return a.From.Compare(b.From) })
	for _, p := range promised {
		next := p.From
		covered := false
		for _, w := range windows {
			if w.nearest(next).Equal(next) {
				next = w.To
				covered = covered || !w.To.Before(p.To)
			}
		}
		if !covered {
			lost = append(lost, p)
		}
	}
	return lost
}
