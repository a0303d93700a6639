package wal

import (
	"bytes"
	"encoding/binary"
	"errors"
	"io"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"testing/iotest"
	"time"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/postgres/pgdata"
)

// testSegment is the size of segments, and the start of the one that tests read.
const testSegment = 1 << 20

// recordWith returns the first record of the test segment.
func recordWith(kind Kind, body string) Record {
	data := append(make([]byte, recordHeaderSize), body...)
	binary.NativeEndian.PutUint32(data, uint32(len(data)))
	data[managerOffset] = byte(kind >> 8)
	data[infoOffset] = byte(kind)
	return Record{Start: testSegment + SegmentHeaderSize, bytes: data}
}

func pagesWith(r Record) (pages []byte) {
	remaining := len(r.bytes)
	for n, piece := range r.Encode(testSegment) {
		page := make([]byte, PageSize)
		binary.NativeEndian.PutUint64(page[8:], uint64(pageOf(piece.At)))
		if n == 0 {
			binary.NativeEndian.PutUint32(page[32:], testSegment)
			binary.NativeEndian.PutUint32(page[36:], PageSize)
		} else {
			binary.NativeEndian.PutUint16(page[2:], pageContinues)
			binary.NativeEndian.PutUint32(page[16:], uint32(remaining))
		}
		remaining -= copy(page[piece.At%PageSize:], piece.Bytes)
		pages = append(pages, page...)
	}
	return pages
}

func readerOf(pages io.Reader) *Reader {
	open := func(model.LSN) (io.ReadCloser, error) { return io.NopCloser(pages), nil }
	r := &Reader{Open: open, SegmentSize: testSegment, SkipLongData: true}
	r.StartInPage(testSegment)
	return r
}

func TestLongRecordIsVerifiedButNotKept(t *testing.T) {
	pages := pagesWith(recordWith(Commit, strings.Repeat("x", 100*PageSize)))
	r := readerOf(bytes.NewReader(pages))
	if record, err := r.Next(); err != nil || record.Kind() != Commit || cap(r.record) > PageSize {
		t.Errorf("kept %d bytes, %v", cap(r.record), err)
	}

	pages[50*PageSize+100]++
	if _, err := readerOf(bytes.NewReader(pages)).Next(); !errors.Is(err, ErrInvalid) {
		t.Errorf("a damaged record gives %v", err)
	}
}

// Otherwise a failing disk would make an instance claim less WAL than it has acknowledged.
func TestReadErrorIsNotTheEnd(t *testing.T) {
	first := pagesWith(recordWith(Commit, strings.Repeat("x", PageSize)))[:PageSize]
	if _, err := readerOf(bytes.NewReader(first)).Next(); !errors.Is(err, ErrInvalid) {
		t.Errorf("a short file gives %v", err)
	}

	failing := io.MultiReader(bytes.NewReader(first), iotest.ErrReader(syscall.EIO))
	if _, err := readerOf(failing).Next(); !errors.Is(err, syscall.EIO) || errors.Is(err, ErrInvalid) {
		t.Errorf("a failing disk gives %v", err)
	}
}

func TestLastRecordEnd(t *testing.T) {
	for next, want := range map[model.LSN]model.LSN{
		testSegment + 40:            testSegment,
		testSegment + 48:            testSegment + 48,
		testSegment + PageSize + 24: testSegment + PageSize,
		testSegment + PageSize + 40: testSegment + PageSize + 40,
	} {
		if got := LastRecordEnd(next, testSegment); got != want {
			t.Errorf("LastRecordEnd(%s) = %s, want %s", next, got, want)
		}
	}
}

func TestTimeOfCheckpoint(t *testing.T) {
	at := time.Date(2026, 12, 25, 0, 0, 7, 0, time.UTC)
	for _, c := range []struct {
		size, offset byte
		want         time.Time
	}{{88, 64, at}, {96, 72, at}, {104, 80, time.Time{}}} {
		data := bytes.Repeat([]byte{1}, int(c.size))
		binary.NativeEndian.PutUint64(data[c.offset:], uint64(at.Unix()))
		r := recordWith(OnlineCheckpoint, string([]byte{idDataShort, c.size})+string(data))
		if got, commit := r.Stamp(); !got.Equal(c.want) || commit {
			t.Errorf("%d bytes: got %v, %v", c.size, got, commit)
		}
	}
}

func TestSummaryOfUnknownRecords(t *testing.T) {
	const managerExperimental = 128 << 8
	for name, r := range map[string]Record{
		"of an extension":         recordWith(managerExperimental, ""),
		"a new kind of storage":   recordWith(managerStorage|0x70, ""),
		"a new kind for database": recordWith(managerDatabase|0x70, "\xff\x04abcd"),
		"a longer truncation":     recordWith(TruncateForks, "\xff\x18"+strings.Repeat("x", 0x18)),
		"an unknown header":       recordWith(HeapInsert, "\xf0"),
		"too long to keep":        recordWith(HeapInsert, strings.Repeat("x", longRecord)),
	} {
		s, err := Summarize(bytes.NewReader(pagesWith(r)), testSegment, testSegment, r.Start+1)
		if err != nil || s.Unknown == "" {
			t.Errorf("%s: got %+v, %v", name, s, err)
		}
	}
}

func FuzzParseName(f *testing.F) {
	const segment = "00000001000000A0000000FF"
	patterns := map[FileKind]*regexp.Regexp{
		Segment:        regexp.MustCompile(`^[0-9A-F]{24}$`),
		PartialSegment: regexp.MustCompile(`^[0-9A-F]{24}\.partial$`),
		BackupHistory:  regexp.MustCompile(`^[0-9A-F]{24}\.[0-9A-F]{8}\.backup$`),
		History:        regexp.MustCompile(`^[0-9A-F]{8}\.history$`),
	}
	for _, suffix := range []string{"", ".partial", ".00000028.backup", ".history", ".ready", "0"} {
		f.Add(segment + suffix)
		f.Add(segment[:8] + suffix)
		f.Add(strings.ToLower(segment) + suffix)
	}

	f.Fuzz(func(t *testing.T, name string) {
		file := ParseName(name)
		for kind, pattern := range patterns {
			if pattern.MatchString(name) != (file.Kind == kind) {
				t.Errorf("%q is of kind %d", name, file.Kind)
			}
		}
		if file.Kind == Segment && SegmentName(file.Timeline, file.Start(1), 1) != name {
			t.Errorf("%q is parsed as %+v", name, file)
		}
	})
}

// After a crash, a segment may contain arbitrary bytes.
func FuzzReader(f *testing.F) {
	pages := pagesWith(recordWith(Commit, strings.Repeat("x", PageSize)))
	for _, offset := range []uint16{0, SegmentHeaderSize, PageSize - 1} {
		f.Add(pages, offset)
	}

	f.Fuzz(func(t *testing.T, pages []byte, offset uint16) {
		_, _ = Summarize(bytes.NewReader(pages), testSegment, testSegment, 2*testSegment)

		r := readerOf(bytes.NewReader(pages))
		end := testSegment + model.LSN(offset)
		if offset > 0 {
			r.StartAt(end)
		}
		for record, err := r.Next(); err == nil; record, err = r.Next() {
			if record.Start < end || record.End <= record.Start {
				t.Fatalf("after %s, a record goes from %s to %s", end, record.Start, record.End)
			}
			end = record.End
		}
	})
}

// A cluster's superusers can write any record with a right checksum.
func FuzzRecord(f *testing.F) {
	for _, compression := range []byte{0, byPGLZ, byLZ4, byZstd} {
		header := []byte{0, hasImage | sameRelation, 0, 0, 4, 0, 0, 0, compression, 0, 0, 0, 0}
		f.Add(uint16(HeapInsert), string(header)+"\x02a\x0f\x01")
	}
	f.Add(uint16(Commit|infoFlag), "\xff\x20"+strings.Repeat("\xff", 0x20))

	f.Fuzz(func(t *testing.T, kind uint16, body string) {
		r := recordWith(Kind(kind), body)
		r.Stamp()
		r.Redo()
		r.CreatedTablespace()
		r.CopiedDatabase()
		_, _ = r.Outcome()
		new(summarizer).note(&r)

		blocks, _ := r.Parse(nil)
		for _, b := range blocks {
			if page, err := b.Page(); err == nil && page != nil && len(page) != pgdata.PageSize {
				t.Errorf("a page has %d bytes", len(page))
			}
		}
	})
}

func FuzzControlData(f *testing.F) {
	for version := range controlLayouts {
		data := make([]byte, 512)
		binary.NativeEndian.PutUint32(data[8:], version)
		f.Add(data)
	}
	f.Fuzz(func(_ *testing.T, data []byte) {
		_, _ = ParseControlData(data)
		_, _ = ParseControlText(string(data))
		IsControlIntact(data)
	})
}
