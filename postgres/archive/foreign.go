package archive

import (
	"bytes"
	"cmp"
	"errors"
	"io"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/postgres/wal"
	"github.com/pgctl/pgctl/system/userfs"
)

// Writer is the primary that archives, as far as it takes to tell its files from those of a second writer.
type Writer struct {
	WALDir      string                `json:"walDir"`  // its pg_wal
	History     model.TimelineHistory `json:"history"` // see LatestHistory
	SegmentSize int64                 `json:"segmentSize"`
	// Archived is the LSN before which no segment waits to be archived. Those are known to be the cluster's.
	Archived model.LSN `json:"archived"`
	// Promotions are those that the store knows.
	Promotions []Promotion `json:"promotions,omitempty"`
}

// Promotion says whether the primary of a timeline may have lacked commits that clients had seen confirmed.
type Promotion struct {
	Timeline         model.Timeline `json:"timeline"`
	Cold             bool           `json:"cold,omitempty"` // it was chosen among instances that may have been reverted
	DataLossAccepted bool           `json:"dataLossAccepted,omitempty"`
}

// Foreign has the files of an archive that neither its writer nor an earlier primary of its history accounts for.
type Foreign struct {
	Keys []string // sorted
	// Trusted is Writer.History up to the first foreign file that has a name which the writer needs.
	Trusted model.TimelineHistory
	// Diverges is the first byte at which such a segment differs from the writer's, or 0 if there is none.
	Diverges model.LSN
	// Accepted is true if the operator has accepted the loss of all the files.
	Accepted bool
}

// FindForeign compares an archive with its writer. It leaves out the timelines before from.
//
// An ordinary failover may leave WAL beyond its fork, which no client has seen confirmed. That is not foreign, unless
// its timeline is among suspects. It fails only if s or the writer's files cannot be read.
func (w Writer) FindForeign(s Store, from model.Timeline, suspects []model.Timeline) (Foreign, error) {
	dirs, err := s.List("")
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return Foreign{}, err
	}

	found := Foreign{Trusted: w.History, Accepted: true}
	for _, dir := range dirs {
		timeline, ok := wal.ParseTimeline(dir)
		if !ok || timeline < from {
			continue
		}

		files, err := listFiles(s, dir)
		if err != nil {
			return Foreign{}, err
		}
		needed, beyond := w.split(timeline, files)
		rivals, diverges, err := w.findRivals(s, needed)
		if err != nil {
			return Foreign{}, err
		}

		if len(rivals) > 0 {
			found.addRivals(w, rivals, diverges)
		}
		verdict := w.judgeBeyond(timeline, beyond)
		if verdict != discarded || slices.Contains(suspects, timeline) {
			found.add(beyond, verdict == accepted)
		}
	}

	slices.Sort(found.Keys)
	return found, nil
}

// listFiles returns the history file of a timeline, if it is archived, and then its segments in order.
func listFiles(s Store, dir string) (files []wal.File, err error) {
	names, err := s.List(dir)
	for _, name := range names {
		if f := wal.ParseName(name); f.Kind == wal.Segment || f.Kind == wal.History {
			files = append(files, f)
		}
	}
	return files, err
}

func (f *Foreign) add(files []wal.File, isAccepted bool) {
	for _, file := range files {
		f.Keys = append(f.Keys, Key(file.Name))
		f.Accepted = f.Accepted && isAccepted
	}
}

// addRivals adds files under names that the writer needs. The first of all ends the trusted history.
func (f *Foreign) addRivals(w Writer, rivals []wal.File, diverges model.LSN) {
	f.add(rivals, false)
	if !slices.Equal(f.Trusted, w.History) {
		return
	}

	first := rivals[0]
	last := slices.IndexFunc(w.History, func(t model.TimelineSwitch) bool { return t.Timeline == first.Timeline })
	if first.Kind == wal.History && last > 0 {
		f.Trusted = w.History[:last]
		return
	}
	end := model.TimelineSwitch{Timeline: first.Timeline, End: first.Start(w.SegmentSize)}
	f.Trusted = append(slices.Clone(w.History[:last]), end)
	f.Diverges = diverges
}

// split separates the files of a timeline whose names the writer's history has, or will have, from the others.
func (w Writer) split(timeline model.Timeline, files []wal.File) (needed, beyond []wal.File) {
	_, isOwn := w.History.EndOf(timeline)
	for _, f := range files {
		if isOwn && (f.Kind == wal.History || inHistory(f, w.History, w.SegmentSize)) {
			needed = append(needed, f)
		} else {
			beyond = append(beyond, f)
		}
	}
	return needed, beyond
}

// A verdict says how WAL outside the writer's history came to be there.
type verdict int

const (
	unexplained verdict = iota
	discarded           // by an ordinary failover
	accepted            // as lost, by an operator
)

// judgeBeyond returns the verdict on the files of a timeline that lie outside the writer's history.
func (w Writer) judgeBeyond(timeline model.Timeline, files []wal.File) verdict {
	next := slices.IndexFunc(w.History, func(t model.TimelineSwitch) bool { return t.Timeline > timeline })
	if next < 0 {
		return unexplained
	}
	if !slices.ContainsFunc(files, func(f wal.File) bool { return f.Kind == wal.Segment }) {
		return discarded // no recovery follows a timeline below the highest
	}

	successor := w.History[next].Timeline
	_, isAllocated := w.History.EndOf(timeline)
	isRecorded := false
	isCold := false
	for _, p := range w.Promotions {
		isAllocated = isAllocated || p.Timeline == timeline
		if p.Timeline <= timeline || p.Timeline > successor {
			continue
		}
		if p.DataLossAccepted {
			return accepted
		}
		isRecorded = true
		isCold = isCold || p.Cold
	}

	if isRecorded && (isCold || !isAllocated) {
		return unexplained
	}
	return discarded
}

// findRivals returns those files of one timeline that the writer has not written, and where the first diverges.
func (w Writer) findRivals(s Store, files []wal.File) (rivals []wal.File, diverges model.LSN, err error) {
	if len(files) > 0 && files[0].Kind == wal.History {
		same, err := w.hasHistory(s, files[0])
		if err != nil {
			return nil, 0, err
		}
		if !same { // no segment of a timeline is archived before its history
			return files, 0, nil
		}
		files = files[1:]
	}

	files = slices.DeleteFunc(slices.Clone(files), func(f wal.File) bool {
		return f.End(w.SegmentSize) <= w.Archived || w.isArchived(f)
	})
	if len(files) > 2 {
		// A rival either blocks the first segment that waits, or is not written yet. Then the last is not either.
		rivals, _, err := w.compare(s, []wal.File{files[0], files[len(files)-1]})
		if err != nil || len(rivals) == 0 {
			return nil, 0, err
		}
	}
	return w.compare(s, files)
}

// compare is findRivals for the given segments.
func (w Writer) compare(s Store, segments []wal.File) (rivals []wal.File, diverges model.LSN, err error) {
	for _, f := range segments {
		at, err := w.divergence(s, f)
		if err != nil {
			return nil, 0, err
		}
		if at != 0 {
			rivals = append(rivals, f)
			diverges = cmp.Or(diverges, at)
		}
	}
	return rivals, diverges, nil
}

// isArchived reports whether the writer has archived a file, which the archive would have refused if it had another.
func (w Writer) isArchived(f wal.File) bool {
	_, err := os.Stat(filepath.Join(w.WALDir, "archive_status", f.Name+doneSuffix))
	return err == nil || ToRepository.has(userfs.Own, w.WALDir, f.Name)
}

// hasHistory reports whether an archived history file is the writer's, or may be.
func (w Writer) hasHistory(s Store, f wal.File) (bool, error) {
	own, err := os.ReadFile(filepath.Join(w.WALDir, f.Name))
	if errors.Is(err, fs.ErrNotExist) || w.isArchived(f) {
		return true, nil
	}
	if err != nil {
		return false, err
	}

	stored, isReadable, err := readStored(s, f)
	return !isReadable || bytes.Equal(own, stored), err
}

// divergence returns the first LSN at which an archived segment differs from the writer's WAL, or 0.
func (w Writer) divergence(s Store, f wal.File) (model.LSN, error) {
	start := f.Start(w.SegmentSize)
	own, err := readSegment(w.WALDir, f)
	if errors.Is(err, fs.ErrNotExist) {
		if removed, err := w.hasRemoved(f); err != nil || removed {
			return 0, err
		}
		return start, nil
	}
	if err != nil {
		return 0, err
	}

	stored, isReadable, err := readStored(s, f)
	if !isReadable || bytes.Equal(own, stored) || sameUpToSwitch(stored, own) {
		return 0, err
	}
	return start + commonPrefix(own, stored), nil
}

func commonPrefix(a, b []byte) model.LSN {
	n := 0
	for n < min(len(a), len(b)) && a[n] == b[n] {
		n++
	}
	return model.LSN(n)
}

// SharedUntil returns fork, or an earlier LSN in its segment from which the WAL of a branch differs from the writer's.
// A timeline begins with a copy of its parent's last segment, which need not have been the writer's. It ignores a
// segment that either lacks, and otherwise fails like reading them.
func (w Writer) SharedUntil(branch WAL, fork model.LSN) (model.LSN, error) {
	written := WAL{History: w.History, SegmentSize: w.SegmentSize}
	own, err := readSegment(w.WALDir, wal.ParseName(written.Segment(fork)))
	if errors.Is(err, fs.ErrNotExist) {
		return fork, nil
	}
	if err != nil {
		return 0, err
	}

	stored, isReadable, err := readStored(branch.Store, wal.ParseName(branch.Segment(fork)))
	if !isReadable {
		return fork, err
	}
	if shared := commonPrefix(own, stored); shared >= wal.SegmentHeaderSize { // which may name another timeline
		return min(fork, written.floor(fork)+shared), nil
	}
	return fork, nil
}

// hasRemoved reports whether a segment that the writer lacks precedes one that it has.
func (w Writer) hasRemoved(f wal.File) (bool, error) {
	entries, err := os.ReadDir(w.WALDir)
	for _, e := range entries {
		later := wal.ParseName(e.Name())
		if later.Kind == wal.Segment && later.After(f) && isBegun(w.WALDir, later) {
			return true, nil
		}
	}
	return false, err
}

// isBegun reports whether a segment in dir, a pg_wal, has WAL. PostgreSQL names a recycled file before it writes to it.
func isBegun(dir string, f wal.File) bool {
	file, err := os.Open(filepath.Join(dir, f.Name))
	if err != nil {
		return false
	}
	defer func() { _ = file.Close() }() // read-only
	return verify(f, file) == nil
}

// readSegment returns a segment in dir, a pg_wal. It returns fs.ErrNotExist unless that has WAL under this name.
func readSegment(dir string, f wal.File) ([]byte, error) {
	data, err := os.ReadFile(filepath.Join(dir, f.Name))
	if err == nil && !isBegun(dir, f) { // after reading; see verify
		return nil, fs.ErrNotExist
	}
	return data, err
}

// readStored returns an archived file. One that is gone, damaged or has another key says nothing about its writer.
func readStored(s Store, f wal.File) (data []byte, isReadable bool, err error) {
	data, err = readArchived(s, f)
	if errors.Is(err, fs.ErrNotExist) || (err != nil && model.CodeOf(err) == model.CodeRefused) {
		return nil, false, nil
	}
	return data, err == nil, err
}

// CheckOwn returns an error with model.ErrSecondWriter if the archived segment that holds the WAL before end differs
// up to there from that in dir, a pg_wal. A segment that either lacks passes. Other errors are those of reading.
func (w WAL) CheckOwn(dir string, end model.LSN) error {
	f := wal.ParseName(w.Segment(end - 1))
	own, err := readSegment(dir, f)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}

	stored, isReadable, err := readStored(w.Store, f)
	if !isReadable || bytes.HasPrefix(stored, own[:end-f.Start(w.SegmentSize)]) || sameUpToSwitch(stored, own) {
		return err
	}
	return errOtherContents(f.Name)
}

// Trusted returns s without the WAL that lies outside trusted.
func Trusted(s Store, trusted model.TrustedWAL) Store {
	if trusted.History == nil {
		return s
	}
	return trustedStore{Store: s, trusted: trusted}
}

// IsTrusted reports whether a name in a store is anything but a file or directory of WAL that lies outside trusted.
func IsTrusted(name string, trusted model.TrustedWAL) bool {
	dir, _, _ := strings.Cut(name, "/")
	timeline, isWAL := wal.ParseTimeline(dir)
	if !isWAL {
		return true
	}

	if f := wal.ParseName(path.Base(name)); f.Kind == wal.Segment {
		return inHistory(f, trusted.History, trusted.SegmentSize)
	}
	_, known := trusted.History.EndOf(timeline)
	return known
}

type trustedStore struct {
	Store
	trusted model.TrustedWAL
}

func (s trustedStore) Get(name string) (io.ReadCloser, error) {
	if !IsTrusted(name, s.trusted) {
		return nil, fs.ErrNotExist
	}
	return s.Store.Get(name)
}

func (s trustedStore) List(dir string) ([]string, error) {
	names, err := s.Store.List(dir)
	isForeign := func(name string) bool { return !IsTrusted(path.Join(dir, name), s.trusted) }
	return slices.DeleteFunc(slices.Clone(names), isForeign), err
}
