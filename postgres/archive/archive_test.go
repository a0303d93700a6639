package archive

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"testing/iotest"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/postgres/wal"
	"github.com/pgctl/pgctl/system/userfs"
)

const size = 1 << 20 // WAL segment size

// fixture is a data directory and an archive whose root exists.
type fixture struct {
	*testing.T
	data    string
	archive Dir
}

func newFixture(t *testing.T) *fixture {
	w := &fixture{T: t, data: t.TempDir()}
	w.archive = Dir(filepath.Join(t.TempDir(), "shop", "7512"))
	w.must(os.MkdirAll(filepath.Join(w.data, "pg_wal", "archive_status"), 0o700))
	return w
}

func (w *fixture) must(err error) {
	w.Helper()
	if err != nil {
		w.Fatal(err)
	}
}

func name(timeline, number int) string { return fmt.Sprintf("%08X%08X%08X", timeline, 0, number) }

// segment returns a WAL segment with a valid header.
func segment(number int, fill byte) []byte {
	text := bytes.Repeat([]byte{fill}, size)
	binary.NativeEndian.PutUint64(text[8:], uint64(number*size))
	binary.NativeEndian.PutUint32(text[32:], size)
	return text
}

func (w *fixture) write(file string, text []byte) string {
	w.Helper()
	path := filepath.Join(w.data, "pg_wal", file)
	w.must(os.WriteFile(path, text, 0o600))
	return path
}

func (w *fixture) push(file string, text []byte) error {
	w.Helper()
	return Push(w.archive, w.write(file, text))
}

// get restores a file of history h, or of the latest history if h is nil.
func (w *fixture) get(h model.TimelineHistory, file string) (string, error) {
	w.Helper()
	if h == nil {
		var err error
		h, err = LatestHistory(w.archive)
		w.must(err)
	}
	var out bytes.Buffer
	err := Get(w.archive, h, file, &out)
	return out.String(), err
}

// Push is atomic and idempotent, and never overwrites an intact file.
func TestPush(t *testing.T) {
	w := newFixture(t)
	one := name(1, 1)
	for range 2 {
		w.must(w.push(one, segment(1, 'a')))
	}
	if err := w.push(one, segment(1, 'b')); model.CodeOf(err) != model.CodeRefused {
		t.Errorf("Push with different contents = %v, want CodeRefused", err)
	}
	if got, err := w.get(nil, one); err != nil || got != string(segment(1, 'a')) {
		t.Errorf("original file was not preserved: %v", err)
	}
	for what, text := range map[string][]byte{
		"recycled": segment(9, 'a'), "truncated": segment(2, 'a')[:size/2], "invalid": []byte("much"), "empty": nil,
	} {
		if err := w.push(name(1, 2), text); err == nil {
			t.Errorf("%s segment was archived", what)
		}
	}
	if err := w.push("postgresql.conf", nil); err == nil {
		t.Error("a non-WAL file was archived")
	}
	if left, err := w.archive.List(partialDir); err != nil || len(left) > 0 {
		t.Errorf("left behind: %v, %v", left, err)
	}
	w.must(os.WriteFile(filepath.Join(string(w.archive), partialDir, "00000001+"+name(1, 2)+"~killed"), nil, 0o600))
	w.must(w.push(name(1, 2), segment(2, 'a')))
	if left, _ := w.archive.List(partialDir); len(left) > 0 {
		t.Errorf("files of a killed attempt remain: %v", left)
	}
	w.archive = Dir(filepath.Join(t.TempDir(), "unmounted", "shop", "7512"))
	if err := w.push(one, segment(1, 'a')); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("Push without archive root = %v, want ErrNotExist", err)
	}
}

// writeOnce is a store whose credentials may not overwrite a file.
type writeOnce struct{ Dir }

func (writeOnce) Replace(string, io.Reader) error { return model.ErrAccessDenied }

// A new primary archives the segments of its predecessor again.
func TestPushMeetsDamage(t *testing.T) {
	good := segment(2, 'a')
	for shape, damaged := range map[string][]byte{
		"stale": segment(1, 'a'), "truncated": good[:size/2], "zeroed": make([]byte, size), "empty": nil,
	} {
		t.Run(shape, func(t *testing.T) {
			w := newFixture(t)
			w.store(name(1, 2), damaged)
			path := w.write(name(1, 2), good)
			holds := func(want []byte) bool {
				got, err := os.ReadFile(filepath.Join(string(w.archive), Key(name(1, 2))))
				return err == nil && bytes.Equal(got, want)
			}

			err := Push(w.archive, path)
			if !errors.Is(err, model.ErrDamaged) || errors.Is(err, model.ErrSecondWriter) || !holds(damaged) {
				t.Errorf("on the current timeline, Push = %v; want the damage reported and left alone", err)
			}
			writer := Writer{
				WALDir: filepath.Dir(path), History: model.TimelineHistory{{Timeline: 1, End: OpenEnded}}, SegmentSize: size,
			}
			if found, err := writer.FindForeign(w.archive, 0, nil); err != nil || len(found.Keys) > 0 {
				t.Errorf("FindForeign = %v, %v; damage is no sign of a second writer", found.Keys, err)
			}

			w.write(wal.HistoryName(2), []byte("1\t0/380000\tfailover\n"))
			if err := Push(writeOnce{w.archive}, path); err != nil || !holds(damaged) {
				t.Errorf("without the right to overwrite, Push = %v; want archiving to go on", err)
			}
			if err := Push(w.archive, path); err != nil || !holds(good) {
				t.Errorf("after a failover, Push = %v; want the segment replaced", err)
			}
			if err := w.push(name(1, 2), segment(2, 'b')); !errors.Is(err, model.ErrSecondWriter) || !holds(good) {
				t.Errorf("with other contents, Push = %v; want a refusal", err)
			}
		})
	}
}

// Get follows timeline switches, hides WAL written past a switch, and reports gaps as errors.
func TestGetFollowsTimelineHistory(t *testing.T) {
	w := newFixture(t)
	for n := 1; n <= 6; n++ {
		if n != 2 {
			w.must(w.push(name(1, n), segment(n, 'a'))) // 4 to 6 are past the switch
		}
	}
	for _, text := range [][]byte{segment(4, 'b'), segment(4, 'c')} { // two promotions, one with data loss
		w.must(w.push(name(1, 4)+".partial", text))
	}
	w.must(w.push("00000003.history", []byte("1\t0/480000\tno recovery target specified\n"))) // timeline 2 is unused
	w.must(w.push(name(3, 4), segment(4, 'c')))
	w.must(w.push(name(3, 6), segment(6, 'c')))
	const (
		there = "there"
		isEOF = "ends"
		hole  = "hole"
	)
	standby := model.TimelineHistory{{Timeline: 1, End: 0x480000}, {Timeline: 3, End: 0x600000}}
	for _, c := range []struct {
		h    model.TimelineHistory
		file string
		want string
	}{
		{nil, name(1, 1), there},
		{nil, name(1, 2), hole},
		{nil, name(1, 3), there},
		{nil, name(1, 4), isEOF},
		{nil, name(1, 5), isEOF},
		{nil, name(1, 7), isEOF},
		{nil, name(1, 4) + ".partial", isEOF},
		{nil, name(3, 4), there},
		{nil, name(3, 5), hole},
		{nil, name(3, 6), there},
		{nil, name(3, 7), isEOF},
		{nil, name(4, 1), isEOF},
		{nil, "00000001.history", there},
		{nil, "00000002.history", there},
		{nil, "00000003.history", there},
		{nil, "00000004.history", isEOF},
		{nil, "RECOVERYXLOG", isEOF},
		{standby, name(1, 3), there},
		{standby, name(1, 4), isEOF},
		{standby, name(3, 4), there},
		{standby, name(3, 6), isEOF},
	} {
		got, err := w.get(c.h, c.file)
		found := there
		if errors.Is(err, fs.ErrNotExist) {
			found = isEOF
		} else if err != nil {
			found = hole
		}
		if found != c.want || (c.file == "00000002.history" && got != "") {
			t.Errorf("%s: got %s, want %s (%v)", c.file, found, c.want, err)
		}
	}
	w.must(os.Remove(filepath.Join(string(w.archive), "00000003", "00000003.history")))
	if h, err := LatestHistory(w.archive); err == nil {
		t.Errorf("LatestHistory succeeded without a history file: %v", h)
	}
	if h, err := LatestHistory(Dir(t.TempDir())); err == nil {
		t.Errorf("LatestHistory succeeded on an empty archive: %v", h)
	}
}

// A repository that is full when a new timeline begins keeps its earlier timelines. A lost history is an error.
func TestFailedPutAddsNoTimeline(t *testing.T) {
	w := newFixture(t)
	if w.archive.Put("00000002/00000002.history", iotest.ErrReader(syscall.ENOSPC)) == nil {
		t.Fatal("Put succeeded")
	}
	if _, err := LatestHistory(w.archive); model.CodeOf(err) != model.CodeNotFound {
		t.Errorf("without WAL: %v", err)
	}
	w.must(w.push(name(1, 1), segment(1, 'a')))
	if h, err := LatestHistory(w.archive); err != nil || h.Parent().Timeline != 1 {
		t.Errorf("with timeline 1: %v, %v", h, err)
	}
	w.must(w.push(name(2, 2), segment(2, 'b')))
	if h, err := LatestHistory(w.archive); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("with WAL of timeline 2 but no history: %v, %v", h, err)
	}
}

// A new primary archives every complete segment of its history that the old one may have missed.
func TestRequeue(t *testing.T) {
	w := newFixture(t)
	mark := func(file, state string) {
		w.must(os.WriteFile(filepath.Join(w.data, "pg_wal/archive_status", file+state), nil, 0o600))
	}
	// Timeline 1 ends inside segment 4. Segment 6 is still being written.
	for _, file := range []string{name(1, 2), name(1, 3), name(1, 4), name(2, 4), name(2, 5), name(2, 6)} {
		w.write(file, make([]byte, size))
		mark(file, doneSuffix)
	}
	if b := ReadBacklog(userfs.Own, w.data); b.From != 7*size {
		t.Errorf("backlog = %+v, if nothing was written after a switch", b)
	}
	w.must(os.Remove(filepath.Join(w.data, "pg_wal/archive_status", name(2, 6)+doneSuffix)))
	w.write("00000002.history", nil)
	mark("00000002.history", doneSuffix)
	mark(name(1, 1), doneSuffix) // already recycled
	if b := ReadBacklog(userfs.Own, w.data); b.From != 6*size || b.Files != 0 || b.Free == 0 {
		t.Errorf("backlog = %+v, want none", b)
	}
	h := model.TimelineHistory{{Timeline: 1, End: 4*size + 100}, {Timeline: 2, End: 6*size + 100}}
	w.must(Requeue(userfs.Own, w.data, h, 3*size))
	statuses, _ := filepath.Glob(filepath.Join(w.data, "pg_wal/archive_status/*"+readySuffix))
	var got []string
	for _, m := range statuses {
		got = append(got, strings.TrimSuffix(filepath.Base(m), readySuffix))
	}
	if want := []string{name(1, 3), "00000002.history", name(2, 4), name(2, 5)}; !slices.Equal(got, want) {
		t.Errorf("ready files = %v, want %s", got, want)
	}
	if b := ReadBacklog(userfs.Own, w.data); b.From != 3*size || b.Files != 4 || b.Bytes != 4*size {
		t.Errorf("backlog after Requeue = %+v", b)
	}
	if b := ReadBacklog(userfs.Own, t.TempDir()); b != (Backlog{}) {
		t.Errorf("backlog of an empty directory = %+v", b)
	}
}

// A standby has no status for the segments that came with its copy.
func TestRequeueMarksCopiedSegments(t *testing.T) {
	w := newFixture(t)
	for number := 1; number <= 4; number++ {
		w.write(name(1, number), segment(number, 'a'))
	}

	h := model.TimelineHistory{{Timeline: 1, End: 3*size + 100}}
	w.must(Requeue(userfs.Own, w.data, h, 2*size))
	got, _ := filepath.Glob(statusFile(w.data, "*"))
	want := []string{statusFile(w.data, name(1, 1)+doneSuffix), statusFile(w.data, name(1, 2)+readySuffix)}
	if !slices.Equal(got, want) {
		t.Errorf("statuses = %v, want %v", got, want)
	}
	if b := ReadBacklog(userfs.Own, w.data); b.From != 2*size {
		t.Errorf("backlog = %+v, want it to begin with segment 2", b)
	}
}

func TestRequeueRetiresTheEndOfAnEarlierTimeline(t *testing.T) {
	w := newFixture(t)
	w.write(name(1, 3), segment(3, 'a'))
	w.write(name(2, 3), segment(3, 'b'))

	h := model.TimelineHistory{{Timeline: 1, End: 3*size + 100}, {Timeline: 2, End: 3*size + 200}}
	w.must(Requeue(userfs.Own, w.data, h, 0))
	got, _ := filepath.Glob(statusFile(w.data, "*"))
	if want := []string{statusFile(w.data, name(1, 3)+doneSuffix)}; !slices.Equal(got, want) {
		t.Errorf("statuses = %v, want %v", got, want)
	}
}

func FuzzNames(f *testing.F) {
	f.Add("00000001000000A0000000FF", segment(1, 'a')[:wal.SegmentHeaderSize], int64(size))
	f.Add("0000000A.history", []byte{}, int64(0))
	f.Add("00000001000000000000000F.00000028.backup", []byte{1}, int64(-1))
	f.Fuzz(func(t *testing.T, name string, page []byte, size int64) {
		file := wal.ParseName(name)
		if file.Kind == wal.OtherFile {
			return
		}
		if strings.Count(Key(file.Name), "/") != 1 || filepath.Base(Key(file.Name)) != name ||
			filepath.Dir(Key(file.Name)) != name[:8] {
			t.Errorf("%q is stored as %q", name, Key(file.Name))
		}
		if inHistory(file, model.TimelineHistory{{Timeline: file.Timeline, End: file.Start(size)}}, size) {
			t.Errorf("%q is in a history that ends at its start", name)
		}
		if err := verify(file, bytes.NewReader(page)); err == nil && file.Kind == wal.Segment {
			t.Errorf("%q passed verification with only %d bytes", name, len(page))
		}
	})
}
