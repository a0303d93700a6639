// Package load keeps the load of an instance for a month, as sums per minute, per hour and per quarter of a day, and
// summarizes any range of it.
//
// The load is the number of active sessions, counted once a second. A period keeps only the largest entries of each
// dimension and the sum of the rest, so its size does not depend on the workload.
package load

import (
	"cmp"
	"encoding/binary"
	"maps"
	"slices"

	"github.com/pgctl/pgctl/api/pgview"
	"github.com/pgctl/pgctl/monitor/history"
)

// Lengths of periods in milliseconds, the unit of all times in this package. Periods are aligned to the Unix epoch.
const (
	Minute = int64(60_000)
	Hour   = 60 * Minute

	quarterDay = 6 * Hour
)

// Usage is a sum over a period. All but Samples and Waits come from pg_stat_statements.
type Usage struct {
	Samples int64 `json:"s,omitempty"` // in which a session was active, so about seconds
	Calls   int64 `json:"c,omitempty"`
	Rows    int64 `json:"r,omitempty"`
	Micros  int64 `json:"t,omitempty"` // of execution
	Waits   Waits `json:"w,omitzero"`  // only for a query
}

func (u Usage) plus(v Usage) Usage {
	return Usage{u.Samples + v.Samples, u.Calls + v.Calls, u.Rows + v.Rows, u.Micros + v.Micros, u.Waits.plus(v.Waits)}
}

// weight corresponds to [pgview.Usage.Load].
func (u Usage) weight() int64 { return max(u.Samples*1e6, u.Micros) }

// A Table is the usage by name in one dimension.
type Table map[string]Usage

// Add adds u to the entry of name.
func (t Table) Add(name string, u Usage) { t[name] = t[name].plus(u) }

// largest returns up to n names, without pgview.Other, in descending order of size.
func (t Table) largest(n int, size func(Usage) int64) []string {
	names := slices.DeleteFunc(slices.Collect(maps.Keys(t)), func(name string) bool {
		return name == pgview.Other || size(t[name]) == 0
	})
	slices.SortFunc(names, func(a, b string) int { return cmp.Or(cmp.Compare(size(t[b]), size(t[a])), cmp.Compare(a, b)) })
	return names[:min(n, len(names))]
}

// top returns the n largest entries, and the sum of the rest as pgview.Other.
func (t Table) top(n int) Table {
	top := Table{}
	for _, name := range t.largest(n, Usage.weight) {
		top[name] = t[name]
	}
	for name, u := range t {
		if _, kept := top[name]; !kept || name == pgview.Other {
			top.Add(pgview.Other, u)
		}
	}
	return top
}

// A Period is the load of one instance in one role during a minute, an hour or a quarter of a day. Each of these may
// have several, which add up.
type Period struct {
	Start   int64
	Primary bool
	Seconds int64 // number of samples
	Cores   int
	Vitals  Vitals
	Tables  [len(pgview.Dimensions)]Table
}

// NewPeriod returns a period without samples.
func NewPeriod(start int64, primary bool) *Period {
	p := &Period{Start: start, Primary: primary}
	for n := range p.Tables {
		p.Tables[n] = Table{}
	}
	return p
}

// Table returns the table of a valid dimension.
func (p *Period) Table(d pgview.Dimension) Table {
	return p.Tables[slices.Index(pgview.Dimensions[:], d)]
}

// The summary of a record. Its detail has a section for each dimension: a length in bytes, then for each entry the
// length of the name, the name and the fields of Usage. All numbers are signed varints. A record repeats its names,
// which the compression of the segment undoes. A last section has the Waits of each query.
const (
	sumStart = iota
	sumPrimary
	sumSeconds
	sumCores
	sumVitals // the first of Vitals.fields, which older records lack
)

// encode returns the record of p, with the given number of queries and half as many of the other names.
func (p *Period) encode(queries int) (summary []int64, detail []byte) {
	summary = []int64{sumStart: p.Start, sumSeconds: p.Seconds, sumCores: int64(p.Cores)}
	if p.Primary {
		summary[sumPrimary] = 1
	}
	for _, field := range p.Vitals.fields() {
		summary = append(summary, *field)
	}

	var waits []byte
	for n, table := range p.Tables {
		if pgview.Dimensions[n] == pgview.ByQuery {
			table = table.top(queries)
		} else {
			table = table.top(queries / 2)
		}

		var section []byte
		for _, name := range slices.Sorted(maps.Keys(table)) {
			u := table[name]
			section = append(binary.AppendVarint(section, int64(len(name))), name...)
			for _, v := range [...]int64{u.Samples, u.Calls, u.Rows, u.Micros} {
				section = binary.AppendVarint(section, v)
			}
			if pgview.Dimensions[n] == pgview.ByQuery {
				waits = u.Waits.appendTo(waits)
			}
		}
		detail = appendSection(detail, section)
	}
	return summary, appendSection(detail, waits)
}

func appendSection(detail, section []byte) []byte {
	return append(binary.AppendVarint(detail, int64(len(section))), section...)
}

// sectionOf returns the nth section of detail, which is empty if there is none.
func sectionOf(detail []byte, n int) history.Decoder {
	d := history.Decoder{Data: detail}
	for range n {
		d.Bytes(d.Count())
	}
	return history.Decoder{Data: d.Bytes(d.Count())}
}

// decodeHead returns the period of a record, without tables.
func decodeHead(r history.Record) (p Period, ok bool) {
	if len(r.Summary) < sumVitals || r.Summary[sumSeconds] <= 0 {
		return p, false
	}

	s := r.Summary
	p = Period{Start: s[sumStart], Primary: s[sumPrimary] == 1, Seconds: s[sumSeconds], Cores: int(s[sumCores])}
	for n, field := range p.Vitals.fields() {
		if sumVitals+n < len(s) {
			*field = s[sumVitals+n]
		}
	}
	return p, true
}

// decodeTable calls entry for each one in the nth section of detail, up to any that is malformed. name shares memory
// with detail.
func decodeTable(detail []byte, n int, entry func(name []byte, u Usage)) {
	var waits history.Decoder
	if n == slices.Index(pgview.Dimensions[:], pgview.ByQuery) {
		waits = sectionOf(detail, len(pgview.Dimensions))
	}

	section := sectionOf(detail, n)
	for len(section.Data) > 0 {
		name := section.Bytes(section.Count())
		u := Usage{Samples: section.Int(), Calls: section.Int(), Rows: section.Int(), Micros: section.Int()}
		u.Waits = decodeWaits(&waits)
		if section.Err == nil {
			entry(name, u)
		}
	}
}
