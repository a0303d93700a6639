package archive

import (
	"bytes"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/postgres/wal"
)

// store puts a file into the archive, whatever pg_wal has.
func (w *fixture) store(file string, text []byte) {
	w.Helper()
	w.must(w.archive.Put(Key(file), bytes.NewReader(text)))
}

func TestFindForeign(t *testing.T) {
	const own, other = 'o', 'x'
	const forkText = "1\t0/280000\tfailover\n"
	history := model.TimelineHistory{{Timeline: 1, End: 0x280000}, {Timeline: 3, End: OpenEnded}}
	ordinary := []Promotion{{Timeline: 3}}

	for label, c := range map[string]struct {
		archived   map[string]byte // besides the history of timeline 3; a history file has only the byte
		promotions []Promotion
		suspects   []model.Timeline

		want     []string
		trusted  model.TimelineHistory // if it is not all of history
		accepted bool
	}{
		"its own, ahead of the sample": {archived: map[string]byte{name(3, 3): own, name(3, 4): own}},
		"its own, removed since":       {archived: map[string]byte{name(3, 2): own}},
		"other contents": {
			archived: map[string]byte{name(3, 3): other, name(3, 4): own, name(3, 5): other},
			want:     []string{name(3, 3), name(3, 5)},
			trusted:  model.TimelineHistory{history[0], {Timeline: 3, End: 3 * size}},
		},
		"not written yet": {
			archived: map[string]byte{name(3, 3): own, name(3, 4): own, name(3, 6): other, name(3, 7): other},
			want:     []string{name(3, 6), name(3, 7)},
			trusted:  model.TimelineHistory{history[0], {Timeline: 3, End: 6 * size}},
		},
		"the same ID for another timeline": {
			archived: map[string]byte{wal.HistoryName(3): other, name(3, 2): other},
			want:     []string{wal.HistoryName(3), name(3, 2)},
			trusted:  history[:1],
		},
		"a higher timeline": {archived: map[string]byte{wal.HistoryName(4): other}, want: []string{wal.HistoryName(4)}},
		"a skipped timeline": {
			archived: map[string]byte{name(2, 2): other}, promotions: ordinary, want: []string{name(2, 2)},
		},
		"a timeline that a failover has abandoned": {
			archived: map[string]byte{name(2, 2): other}, promotions: []Promotion{{Timeline: 2}, {Timeline: 3}},
		},
		"beyond an ordinary fork": {archived: map[string]byte{name(1, 2): other}, promotions: ordinary},
		"beyond it, with an unknown backup": {
			archived: map[string]byte{name(1, 2): other}, promotions: ordinary, suspects: []model.Timeline{1},
			want: []string{name(1, 2)},
		},
		"beyond the fork of a cold start": {
			archived:   map[string]byte{name(1, 1): own, name(1, 2): other},
			promotions: []Promotion{{Timeline: 3, Cold: true}},
			want:       []string{name(1, 2)},
		},
		"an accepted loss": {
			archived:   map[string]byte{name(1, 2): other, name(2, 3): other},
			promotions: []Promotion{{Timeline: 3, Cold: true, DataLossAccepted: true}},
			want:       []string{name(1, 2), name(2, 3)},
			accepted:   true,
		},
	} {
		t.Run(label, func(t *testing.T) {
			w := newFixture(t)
			w.write(wal.HistoryName(3), []byte(forkText))
			for number := 3; number <= 5; number++ {
				w.write(name(3, number), segment(number, own))
			}
			w.write(name(3, 6), segment(2, own)) // recycled

			for file, fill := range c.archived {
				if f := wal.ParseName(file); f.Kind == wal.History {
					w.store(file, []byte{fill})
				} else {
					w.store(file, segment(int(f.Start(size)/size), fill))
				}
			}
			if _, replaced := c.archived[wal.HistoryName(3)]; !replaced {
				w.store(wal.HistoryName(3), []byte(forkText))
			}

			writer := Writer{
				WALDir: filepath.Join(w.data, "pg_wal"), History: history, SegmentSize: size, Archived: 2 * size,
				Promotions: c.promotions,
			}
			found, err := writer.FindForeign(w.archive, 0, c.suspects)
			w.must(err)

			var names []string
			for _, key := range found.Keys {
				names = append(names, filepath.Base(key))
			}
			if c.trusted == nil {
				c.trusted = history
			}
			if !slices.Equal(names, c.want) || !slices.Equal(found.Trusted, c.trusted) {
				t.Errorf("found %v and trusts %v, want %v and %v", names, found.Trusted, c.want, c.trusted)
			}
			if len(names) > 0 && found.Accepted != c.accepted {
				t.Errorf("accepted is %t", found.Accepted)
			}
		})
	}
}

func TestCheckOwn(t *testing.T) {
	w := newFixture(t)
	w.write(name(1, 1), segment(1, 'o'))
	forked := segment(1, 'o')
	forked[1000] = 'x'
	w.store(name(1, 1), forked)

	archived := WAL{Store: w.archive, History: model.TimelineHistory{{Timeline: 1, End: OpenEnded}}, SegmentSize: size}
	dir := filepath.Join(w.data, "pg_wal")
	w.must(archived.CheckOwn(dir, size+1000))
	if err := archived.CheckOwn(dir, size+1001); !errors.Is(err, model.ErrSecondWriter) {
		t.Errorf("beyond the fork: %v", err)
	}
}

func TestFindEnd(t *testing.T) {
	records := &testWAL{}
	commit := records.commit(10)
	records.switchSegment()
	last := records.commit(20)
	records.add(wal.HeapInsert, 0, strings.Repeat("x", 3*testSegment)) // the archive gets only its beginning

	w := newFixture(t)
	check := func(want model.ArchivedWAL) {
		t.Helper()
		if found, err := FindEnd(w.archive); err != nil || found != want {
			t.Errorf("found %+v, want %+v: %v", found, want, err)
		}
	}
	check(model.ArchivedWAL{})

	w.store(name(1, 1), records.segment(name(1, 1)))
	check(model.ArchivedWAL{End: model.Position{Timeline: 1, LSN: commit + recordHeaderSize}, HighestTimeline: 1})

	w.store(wal.HistoryName(2), fmt.Appendf(nil, "1\t%s\tfailover\n", model.LSN(2*testSegment)))
	check(model.ArchivedWAL{End: model.Position{Timeline: 1, LSN: commit + recordHeaderSize}, HighestTimeline: 2})

	for number := 2; number <= 3; number++ {
		w.store(name(2, number), records.segment(name(2, number)))
	}
	check(model.ArchivedWAL{
		End: model.Position{Timeline: 2, LSN: last}, HighestTimeline: 2,
		Parent: model.TimelineSwitch{Timeline: 1, End: 2 * testSegment},
	})
}
