package load

import (
	"fmt"
	"slices"
	"testing"

	"github.com/pgctl/pgctl/api/pgview"
)

func TestWaitsAndTimePerCall(t *testing.T) {
	cases := map[string]struct {
		usage Usage
		want  string
	}{
		"behind a lock": {Usage{279, 3, 3, 111, WaitsOf("Lock", 279)}, "93000 true [{Lock 100}]"},
		"slow":          {Usage{40, 4, 4, 38e6, WaitsOf("IO", 30).plus(WaitsOf("", 10))}, "9500 false [{IO 75} {CPU 25}]"},
		"hit by chance": {Usage{2, 1000, 0, 50e3, WaitsOf("BufferPin", 2)}, "0.05 false [{(other) 100}]"},
		"never sampled": {Usage{Calls: 10, Micros: 370}, "0.037 false []"},
		"still running": {Usage{Samples: 60, Waits: WaitsOf("Lock", 60)}, "0 false [{Lock 100}]"},
	}
	dir := t.TempDir()
	w, err := NewWriter(dir)
	must(t, err)
	p := NewPeriod(epoch, true)
	p.Seconds = 60
	for name, c := range cases {
		p.Table(pgview.ByQuery).Add(name, c.usage)
	}
	must(t, w.Add(p))
	must(t, w.Add(NewPeriod(epoch+2*Hour, true))) // sums up the hour

	for _, hourly := range []bool{false, true} {
		got := map[string]string{}
		for _, r := range read(0, 1, true, hourly, dir).Rows {
			got[r.Name] = fmt.Sprint(r.CallMs, r.CallSampled, r.Waits)
		}
		for name, c := range cases {
			if got[name] != c.want {
				t.Errorf("%s, hourly %t: got %q, want %q", name, hourly, got[name], c.want)
			}
		}
	}
}

func TestRecordWithoutWaits(t *testing.T) {
	p := NewPeriod(epoch, true)
	p.Table(pgview.ByQuery).Add("q", Usage{Samples: 1, Waits: WaitsOf("Lock", 1)})
	_, detail := p.encode(queriesPerMinute)
	detail = detail[:len(detail)-len(waitTypes)-1]

	var got []Usage
	queries := slices.Index(pgview.Dimensions[:], pgview.ByQuery)
	decodeTable(detail, queries, func(_ []byte, u Usage) { got = append(got, u) })
	if !slices.Equal(got, []Usage{{Samples: 1}}) {
		t.Errorf("got %v", got)
	}
}
