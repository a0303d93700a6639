package history

import (
	"errors"
	"fmt"
	"io/fs"
	"iter"
	"os"
	"path/filepath"
	"slices"

	"github.com/pgctl/pgctl/internal/untrusted"
)

// A Filter selects records by their Time and Summary.
type Filter func(Record) bool

// All is the Filter that selects every record.
func All(Record) bool { return true }

func none(Record) bool { return false }

// Reader reads the stream in the directory that it names.
type Reader string

// Until returns the last record at or before the given time, preceded by the earlier records of its segment. It returns
// none if the stream begins later, and an error if the segment is damaged.
func (r Reader) Until(at int64) ([]Record, error) {
	segments, err := listSegments(string(r))
	if err != nil {
		return nil, err
	}

	for _, s := range slices.Backward(segments) {
		if s.start > at {
			continue
		}
		records, err := r.read(s, All)
		records = slices.DeleteFunc(records, func(r Record) bool { return r.Time > at })
		if len(records) > 0 && records[len(records)-1].IsGap() {
			return nil, fmt.Errorf("%s is damaged", filepath.Join(string(r), s.name()))
		}
		if len(records) > 0 || err != nil {
			return records, err
		}
	}
	return nil, nil
}

// Summaries returns the records of a period, including its ends, in order and without Detail. It skips damaged
// segments. It fails only if the directory exists and cannot be listed.
func (r Reader) Summaries(from, to int64) ([]Record, error) {
	segments, err := listSegments(string(r))
	var all []Record
	for _, s := range segments {
		if s.start > to || (!s.open && s.end < from) {
			continue
		}
		records, _ := r.read(s, none)
		for _, record := range records {
			if from <= record.Time && record.Time <= to {
				record.Detail = nil
				all = append(all, record)
				from = record.Time + 1 // segments overlap after the clock was set back
			}
		}
	}
	return all, err
}

// Records yields the wanted records of a period, including its ends, segment by segment. It skips what cannot be read.
func (r Reader) Records(from, to int64, wanted Filter) iter.Seq[Record] {
	return func(yield func(Record) bool) {
		segments, _ := listSegments(string(r))
		for _, s := range segments {
			if s.start > to || (!s.open && s.end < from) {
				continue
			}
			records, _ := r.read(s, wanted)
			for _, record := range records {
				if from <= record.Time && record.Time <= to && wanted(record) && !yield(record) {
					return
				}
			}
		}
	}
}

// Newest returns the time at which the last segment begins, or false if there is none.
func (r Reader) Newest() (int64, bool) {
	segments, _ := listSegments(string(r))
	if len(segments) == 0 {
		return 0, false
	}
	return segments[len(segments)-1].start, true
}

// Oldest returns the time of the first record, or false if there is none.
func (r Reader) Oldest() (int64, bool) {
	segments, _ := listSegments(string(r))
	if len(segments) == 0 {
		return 0, false
	}
	return segments[0].start, true
}

// read reads a segment that the Writer may have sealed or removed since it was listed.
func (r Reader) read(s segment, details Filter) ([]Record, error) {
	records, err := readSegment(string(r), s, details)
	if !errors.Is(err, fs.ErrNotExist) {
		return records, err
	}

	segments, err := listSegments(string(r))
	for _, sealed := range segments {
		if s.open && !sealed.open && sealed.start == s.start {
			return r.read(sealed, details)
		}
	}
	return nil, err
}

func readSegment(dir string, s segment, details Filter) ([]Record, error) {
	file, err := os.Open(filepath.Join(dir, s.name()))
	if err != nil {
		return nil, err
	}
	defer file.Close()

	if s.open {
		data, err := untrusted.ReadPrefix(file, maxDecodedSize)
		return decodeOpen(data, s.start), err
	}
	records, err := decodeSealed(file, details)
	if err != nil {
		return nil, fmt.Errorf("%s is damaged: %w", file.Name(), err)
	}
	return records, nil
}
