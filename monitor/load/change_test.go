package load

import (
	"testing"

	"github.com/pgctl/pgctl/api/pgview"
)

// In each case, a small query has become slow and a busy one competes for the first place.
func TestComparisonDiscountsSamplingError(t *testing.T) {
	timed := func(sessions, timeMs float64) pgview.Usage {
		return pgview.Usage{Sessions: sessions, Calls: 5, TimeMs: timeMs}
	}
	called := func(calls, timeMs float64) pgview.Usage {
		return pgview.Usage{Sessions: timeMs / 1000, Calls: calls, TimeMs: timeMs}
	}
	for _, c := range []struct {
		name        string
		seconds     int64
		before, now pgview.Usage // of the busy query
		first       string
	}{
		{"its samples vary by chance", 60, timed(1.067, 1010), timed(1.339, 999.5), "slowed"},
		{"the same over a day is no chance", 86400, timed(1.067, 1010), timed(1.339, 999.5), "busy"},
		{"its time confirms the samples", 60, timed(1.067, 1010), timed(1.339, 1300), "busy"},
		{"some of its calls hang", 60, timed(1, 1000), timed(4, 1000), "busy"},
		{"a reset has lost some of its time", 60, timed(1, 1000), timed(1, 400), "slowed"},
		{"it has fewer calls by chance", 60, called(5.633, 1133), called(4.763, 958.4), "slowed"},
		{"it has more calls by chance", 60, called(4.5, 905), called(5.633, 1133), "slowed"},
		{"more calls over a day are no chance", 86400, called(4.5, 905), called(5.633, 1133), "busy"},
		{"it has half as many calls again", 60, called(5, 1000), called(7.5, 1500), "busy"},
		{"its only call takes longer", 60, called(1.0/60, 100), called(1.0/60, 300), "busy"},
		{"it has only samples", 60, pgview.Usage{Sessions: 1.067}, pgview.Usage{Sessions: 1.339}, "busy"},
		{"it was not timed before", 60, pgview.Usage{Sessions: 1.067}, timed(1.339, 10), "busy"},
	} {
		result := func(busy, slowed pgview.Usage) pgview.Load {
			return pgview.Load{
				Range: pgview.Range{Seconds: c.seconds},
				Rows:  []pgview.LoadRow{{Name: "busy", Usage: busy}, {Name: "slowed", Usage: slowed}},
			}
		}
		out := Finish(result(c.now, timed(0.1864, 133.6)), new(result(c.before, timed(0, 0.1891))))
		if out.Rows[0].Name != c.first {
			t.Errorf("%s: %s is first, want %s", c.name, out.Rows[0].Name, c.first)
		}
	}
}
