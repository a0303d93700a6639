package history

import (
	"bytes"
	"crypto/rand"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// fill opens dir as after a crash and appends a record to stream "a" for each time from first to last.
func fill(t *testing.T, dir string, first, last int64) *Writer {
	t.Helper()
	w, err := NewWriter(dir)
	must(t, err)
	for at := first; at <= last; at++ {
		must(t, w.Append("a", at, []int64{at, -at}, func(first bool) []byte { return fmt.Append(nil, at, first) }))
	}
	return w
}

// check verifies that the last record until at is the one written for want, and that its segment is complete.
func check(t *testing.T, dir string, at, want int64) {
	t.Helper()
	records, err := Reader(filepath.Join(dir, "a")).Until(at)
	if err != nil || len(records) == 0 {
		t.Fatalf("at %d: %d records, %v", at, len(records), err)
	}
	for i, r := range records {
		time := want - int64(len(records)-1-i)
		if r.Time != time || string(r.Detail) != fmt.Sprint(time, i == 0) || !slices.Equal(r.Summary, []int64{time, -time}) {
			t.Fatalf("at %d: record %d is %+v, want time %d", at, i, r, time)
		}
	}
}

func TestEveryRecordSurvivesRestarts(t *testing.T) {
	dir := t.TempDir()
	fill(t, dir, 1000, 1400)
	fill(t, dir, 1500, 1510)
	for at, want := range map[int64]int64{1000: 1000, 1299: 1299, 1300: 1300, 1450: 1400, 1505: 1505, 9000: 1510} {
		check(t, dir, at, want)
	}
	r := Reader(filepath.Join(dir, "a"))
	if records, err := r.Until(999); len(records) != 0 || err != nil {
		t.Errorf("before the first record: %v, %v", records, err)
	}
	if records, err := r.Summaries(1290, 1501); len(records) != 113 || err != nil || records[112].Summary[1] != -1501 {
		t.Errorf("got %d summaries, %v", len(records), err)
	}
}

func TestTornRecordLosesOnlyItself(t *testing.T) {
	for _, tail := range [][]byte{nil, make([]byte, 100), bytes.Repeat([]byte{0xff}, 100)} {
		dir := t.TempDir()
		fill(t, dir, 1000, 1010)
		path := filepath.Join(dir, "a", "1000.open")
		data, err := os.ReadFile(path)
		must(t, err)
		must(t, os.WriteFile(path, append(data[:len(data)-1], tail...), 0o600))
		check(t, dir, 1010, 1009)
		fill(t, dir, 1020, 1021)
		check(t, dir, 1010, 1009)
		check(t, dir, 1021, 1021)
	}
}

// A record stays valid until the next one, so the last intact record must not stand in for those that were lost.
func TestDamageInOpenSegmentLeavesGap(t *testing.T) {
	dir := t.TempDir()
	fill(t, dir, 1000, 1010)
	path := filepath.Join(dir, "a", "1000.open")
	r := Reader(filepath.Join(dir, "a"))
	data, err := os.ReadFile(path)
	must(t, err)
	clear(data[bytes.Index(data, []byte("1005 false")):][:30])
	must(t, os.WriteFile(path, data, 0o600))
	for _, state := range []string{"open", "sealed"} {
		check(t, dir, 1004, 1004)
		if records, err := r.Until(1008); err == nil {
			t.Errorf("%s: read %d records", state, len(records))
		}
		if records, _ := r.Summaries(1000, 1010); len(records) != 6 || !records[5].IsGap() {
			t.Errorf("%s: got summaries %+v", state, records)
		}
		fill(t, dir, 1020, 1020)
		check(t, dir, 1020, 1020)
	}
}

func TestDamagedSegmentLosesOnlyItself(t *testing.T) {
	dir := t.TempDir()
	fill(t, dir, 1000, 1700)
	path := filepath.Join(dir, "a", "1300-1599.sealed")
	r := Reader(filepath.Join(dir, "a"))
	data, err := os.ReadFile(path)
	must(t, err)
	flipped := slices.Clone(data)
	flipped[len(data)-20] ^= 1
	for _, damaged := range [][]byte{flipped, data[:len(data)/2], data[:10], nil} {
		must(t, os.WriteFile(path, damaged, 0o600))
		if records, err := r.Until(1400); err == nil {
			t.Errorf("%d bytes: read %d records", len(damaged), len(records))
		}
		check(t, dir, 1299, 1299)
		check(t, dir, 1600, 1600)
	}
	if records, err := r.Summaries(0, 9000); len(records) != 401 || err != nil {
		t.Errorf("got %d summaries, %v", len(records), err)
	}
}

func TestAppendResumesAfterAnError(t *testing.T) {
	dir := t.TempDir()
	w := fill(t, dir, 1000, 1001)
	path := filepath.Join(dir, "a", "1000.open")
	must(t, os.Rename(path, path+".saved"))
	must(t, os.Symlink("/dev/full", path))
	if err := w.Append("a", 1002, nil, func(bool) []byte { return nil }); err == nil {
		t.Error("no error from a full disk")
	}
	must(t, os.Rename(path+".saved", path))
	must(t, w.Append("a", 1003, []int64{1003, -1003}, func(first bool) []byte { return fmt.Append(nil, 1003, first) }))
	check(t, dir, 1002, 1001)
	check(t, dir, 1003, 1003)
}

func TestClockSetBack(t *testing.T) {
	dir := t.TempDir()
	w := fill(t, dir, 1000, 1010)
	must(t, w.Append("a", 500, []int64{500, -500}, func(first bool) []byte { return fmt.Append(nil, 500, first) }))
	check(t, dir, 600, 500)
	check(t, dir, 1005, 1005)
}

func TestTrim(t *testing.T) {
	dir := t.TempDir()
	w := fill(t, dir, 1000, 1700)
	foreign := filepath.Join(dir, "a", "notes.open")
	must(t, os.WriteFile(foreign, nil, 0o600))
	const limit = 1 << 20
	for at := range int64(2000) {
		must(t, w.Append("busy", 1000+at, nil, func(bool) []byte {
			noise := make([]byte, 1000)
			_, _ = rand.Read(noise)
			return noise
		}))
		must(t, w.Trim(1300, limit))
	}
	var size int64
	paths, _ := filepath.Glob(filepath.Join(dir, "*", "*"))
	for _, path := range paths {
		info, err := os.Stat(path)
		must(t, err)
		size += info.Size()
	}
	if size > limit || size < limit/2 {
		t.Errorf("%d bytes remain of at most %d", size, limit)
	}
	if oldest, _ := Reader(filepath.Join(dir, "a")).Oldest(); oldest != 1300 {
		t.Errorf("the quiet stream begins at %d, want 1300", oldest)
	}
	must(t, w.Trim(9000, limit))
	paths, _ = filepath.Glob(filepath.Join(dir, "*", "*"))
	if !slices.Equal(paths, []string{foreign}) {
		t.Errorf("after all has expired: %v", paths)
	}
}

func FuzzDecode(f *testing.F) {
	r := Record{Time: 1, Summary: []int64{2, 3}, Detail: []byte("detail")}
	f.Add(encodeOpen(r))
	f.Add(encodeSealed([]Record{r, r}))
	f.Fuzz(func(_ *testing.T, data []byte) {
		decodeOpen(data, 1000)
		_, _ = decodeSealed(bytes.NewReader(data), All)
	})
}
