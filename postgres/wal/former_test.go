package wal_test

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/postgres/archive"
	"github.com/pgctl/pgctl/postgres/pgtest"
	"github.com/pgctl/pgctl/postgres/wal"
)

// checkFormerReaders compares the decoder with the three that it replaces, on intact WAL and after random damage.
func checkFormerReaders(t *testing.T, r recording, records []wal.Record) {
	compareTablespaces(t, r)
	var former, current time.Duration
	compareLocal(t, r, &former, &current)
	for from := r.from; from < r.to; from += segmentSize {
		compareArchive(t, r, from)
	}

	random := rand.New(rand.NewPCG(1, 2))
	for round := range 120 {
		at := r.from + model.LSN(random.Uint64N(uint64(r.to-r.from)))
		switch round % 3 {
		case 0:
			at = records[random.IntN(len(records))].Start + model.LSN(random.IntN(24))
		case 1:
			at = at - at%wal.PageSize + model.LSN(random.IntN(24))
		}
		path := r.segmentPath(at)
		intact, err := os.ReadFile(path)
		must(t, err)

		damaged := slices.Clone(intact)
		switch offset := at % segmentSize; round % 4 {
		case 0:
			clear(damaged[offset:])
		case 1:
			damaged = damaged[:offset]
		case 2:
			damaged[offset] ^= 1
		}
		must(t, os.WriteFile(path, damaged, 0o600))
		if round%4 == 3 {
			must(t, os.Remove(path))
		}

		compareLocal(t, r, &former, &current)
		compareArchive(t, r, r.from)
		must(t, os.WriteFile(path, intact, 0o600))
		pgtest.Chown(t, path)
	}
	t.Logf("local scans took %s before, and take %s", former, current)
}

// overwriteFlag is the one correction to the former readers, which did not know that PostgreSQL 19 has renumbered it.
func overwriteFlag(page []byte) uint16 {
	if binary.NativeEndian.Uint16(page) > 0xD118 {
		return 4
	}
	return pageOverwrites
}

func compareLocal(t *testing.T, r recording, former, current *time.Duration) {
	data, err := r.instance.ControlData(t.Context())
	must(t, err)
	w := &walReader{dir: filepath.Join(r.Data, "pg_wal"), newest: 2, history: r.archive.History[:1]}
	defer w.close()

	began := time.Now()
	last, end, wantErr := w.scan(t.Context(), data.Redo)
	*former += time.Since(began)
	began = time.Now()
	got, err := r.instance.EndOfWAL(t.Context())
	*current += time.Since(began)

	want := model.Position{Timeline: w.timelineAt(last), LSN: end}
	if fmt.Sprint(err) != fmt.Sprint(wantErr) || err == nil && got != want {
		t.Fatalf("the WAL ends at %s, %v; before at %s, %v", got, err, want, wantErr)
	}
}

func compareArchive(t *testing.T, r recording, from model.LSN) {
	var want, got []model.LSN
	var d decoder
	for at := from; at < r.to; at += segmentSize {
		segment, _ := os.ReadFile(r.segmentPath(at))
		_, err := d.decode(bytes.NewReader(segment), at, segmentSize, func(record Record) bool {
			want = append(want, record.Start, record.End, model.LSN(checksum(record.bytes)))
			for _, p := range record.pieces {
				want = append(want, p.at, model.LSN(p.length))
			}
			return true
		})
		if err != nil {
			want = append(want, at, at)
			break
		}
	}

	for record, err := range r.archive.Records(from, r.to) {
		got = append(got, record.Start, record.End)
		if err == nil {
			pieces := record.Encode(segmentSize)
			got = append(got, model.LSN(record.Checksum()))
			for _, p := range pieces {
				got = append(got, p.At, model.LSN(len(p.Bytes)))
			}
		}
	}
	if !slices.Equal(got, want) {
		t.Fatalf("from %s, the archive ends with %v; before with %v", from, got[len(got)-2:], want[len(want)-2:])
	}
}

func compareTablespaces(t *testing.T, r recording) {
	spool := t.TempDir()
	var head []byte
	found := 0
	for at := r.from; at < r.to; at += segmentSize {
		segment, err := os.ReadFile(r.segmentPath(at))
		must(t, err)
		var want []string
		want, head = createdTablespaces(head, segment)
		found += len(want)
		if got, err := archive.CreatedTablespaces(r.segmentPath(at), spool); err != nil || !slices.Equal(got, want) {
			t.Errorf("at %s: got %q, %v; before %q", at, got, err, want)
		}
	}
	if found != 2 {
		t.Errorf("found %d tablespaces", found)
	}
}
