package autovacuum

import (
	"bytes"
	"slices"
	"testing"
	"time"

	"github.com/pgctl/pgctl/postgres/pgdata"
)

func TestStagesOfATable(t *testing.T) {
	heap := func(v visibility) table {
		return table{
			analyzable: true, hasStatistics: true, rowsPerPage: 100, threshold: 1000, scaleFactor: 0.2, visibility: v,
		}
	}
	loaded := visibility{pages: 2000, changed: 1000, appended: 1000}
	scattered := visibility{pages: 2000, changed: 1000}
	dormant := visibility{pages: 2000, mapAge: 2 * dormantAfter}

	for name, c := range map[string]struct {
		table table
		thin  bool
		want  []stage
	}{
		"empty":             {table: heap(visibility{})},
		"small":             {table: heap(visibility{pages: 2, changed: 2, appended: 2}), want: []stage{analyzeOthers}},
		"loaded":            {table: heap(loaded), want: []stage{analyzeChanged, vacuumUncounted}},
		"thin clone":        {table: heap(loaded), thin: true},
		"scattered updates": {table: heap(scattered), want: []stage{analyzeChanged}},
		"just vacuumed":     {table: heap(visibility{pages: 2000}), want: []stage{analyzeOthers}},
		"dormant":           {table: heap(dormant)},
		"never analyzed":    {table: table{analyzable: true, visibility: dormant}, want: []stage{analyzeOthers}},
		"TOAST":             {table: table{scaleFactor: 0.2, visibility: scattered}, want: []stage{vacuumUncounted}},
		"quiet catalog":     {table: table{catalog: true, analyzable: true, visibility: visibility{pages: 9, changed: 9}}},
	} {
		got := slices.DeleteFunc([]stage{analyzeChanged, analyzeOthers, vacuumUncounted}, func(s stage) bool {
			return !c.table.isDue(s, c.thin)
		})
		if !slices.Equal(got, c.want) {
			t.Errorf("%s: stages %v, want %v", name, got, c.want)
		}
	}
}

func TestMapThatEndsBeforeItsTable(t *testing.T) {
	const pages = 3 * pagesPerMapPage
	v := visibility{pages: pages, changed: pages, appended: pages}
	twoPages := bytes.Repeat([]byte{0b00_00_11_01}, 2*pgdata.PageSize)

	err := v.subtractVisible(bytes.NewReader(twoPages))
	if err != nil || v.changed != 2*pagesPerMapPage || v.appended != pagesPerMapPage+2 {
		t.Errorf("%+v, %v", v, err)
	}
}

func TestRepeatedCrashesDelayTheRecount(t *testing.T) {
	var n note
	s := server{enabled: true, flushed: true}
	crash := func() time.Duration {
		s.now = s.now.Add(time.Hour)
		s.since = s.now
		n = n.updated(s)
		return n.waitTime(s)
	}

	waits := []time.Duration{crash(), crash(), crash(), crash()}
	n.Done = true
	waits = append(waits, crash())
	if !slices.Equal(waits, []time.Duration{0, 0, 5 * time.Minute, 10 * time.Minute, 0}) {
		t.Errorf("waits %v", waits)
	}
}
