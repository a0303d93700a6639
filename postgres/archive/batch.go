package archive

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/postgres/wal"
	"github.com/pgctl/pgctl/system/userfs"
)

// Limits of the work that one archive_command does ahead of PostgreSQL.
const (
	batchBytes     = 128 << 20
	batchHistories = 32
	// parallelBytes limits the total size of the segments that are transferred at once. Two are always allowed.
	parallelBytes = 48 << 20
	maxParallel   = 4
)

// inParallel calls do for 0 to n-1 in that order, overlapping as many calls as segments of the given size allow.
func inParallel(n int, size int64, do func(i int)) {
	var wg sync.WaitGroup
	slots := make(chan struct{}, min(max(2, parallelBytes/size), maxParallel))
	for i := range n {
		slots <- struct{}{}
		wg.Go(func() {
			do(i)
			<-slots
		})
	}
	wg.Wait()
}

// PushBacklog is PushBatch for the only destination: it marks the further files as done.
func PushBacklog(s Store, path string) error {
	others, err := PushBatch(s, path)
	for _, name := range others {
		_ = markDone(userfs.Own, filepath.Dir(path), name) // or it is pushed again
	}
	return err
}

// PushBatch is like Push, but also archives the next files of the same kind that are waiting, in parallel, and returns
// their names. Before a segment, it archives the history of its timeline, which is missing if archiving began after a
// promotion. It returns the error of Push for that history or for path. A later file that fails just stays waiting.
func PushBatch(s Store, path string) (others []string, err error) {
	dir := filepath.Dir(path)
	first := wal.ParseName(filepath.Base(path))
	info, err := os.Stat(path)
	if err != nil || (first.Kind != wal.Segment && first.Kind != wal.History) || info.Size() == 0 {
		return nil, Push(s, path)
	}
	if first.Kind == wal.History {
		return pushAhead(s, dir, append([]string{first.Name}, otherHistories(dir, first)...), info.Size())
	}

	history := filepath.Join(dir, wal.HistoryName(first.Timeline))
	if _, err := os.Stat(history); err == nil {
		if err := Push(s, history); err != nil {
			return nil, err
		}
	}

	names := []string{first.Name}
	for i := range batchBytes/info.Size() - 1 {
		next := wal.SegmentName(first.Timeline, first.Start(info.Size())+model.LSN((i+1)*info.Size()), info.Size())
		if _, err := os.Stat(filepath.Join(dir, "archive_status", next+readySuffix)); err != nil {
			break
		}
		names = append(names, next)
	}
	return pushAhead(s, dir, names, info.Size())
}

// otherHistories returns the history files besides first that are waiting in dir. A promotion queues those of all
// timelines, and PostgreSQL would run a command for each before any segment. The newest comes first, since Drain waits
// for it.
func otherHistories(dir string, first wal.File) (names []string) {
	statuses, _ := os.ReadDir(filepath.Join(dir, "archive_status")) // or PostgreSQL asks for them itself
	for _, status := range slices.Backward(statuses) {
		name, ready := strings.CutSuffix(status.Name(), readySuffix)
		if ready && name != first.Name && wal.ParseName(name).Kind == wal.History {
			names = append(names, name)
		}
	}
	return names[:min(len(names), batchHistories)]
}

// pushAhead archives files of about the given size. It returns the first's error, and which others have succeeded.
func pushAhead(s Store, dir string, names []string, size int64) (others []string, err error) {
	errs := make([]error, len(names))
	var mu sync.Mutex
	inParallel(len(names), size, func(i int) {
		mu.Lock()
		err := errors.Join(errs...) // after a failure, further segments would only widen a gap
		mu.Unlock()

		if err == nil {
			err = Push(s, filepath.Join(dir, names[i]))
		}

		mu.Lock()
		defer mu.Unlock()
		errs[i] = err
	})

	for i := 1; i < len(names) && errs[0] == nil && errs[i] == nil; i++ {
		others = append(others, names[i])
	}
	return others, errs[0]
}

// FirstMissing returns the name of the first segment of history h between two LSNs that s lacks, or "". later reports
// whether s has a subsequent segment of the same timeline. It returns the errors of s.List, except that a missing
// directory counts as empty.
func FirstMissing(
	s Store, h model.TimelineHistory, from, to model.LSN, size int64,
) (name string, later bool, err error) {
	at := from - from%model.LSN(size)
	for _, t := range h {
		if at >= to || at+model.LSN(size) > t.End { // the segment with a switch point belongs to the child
			continue
		}

		names, err := s.List(wal.TimelineName(t.Timeline))
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return "", false, err
		}
		names = slices.DeleteFunc(names, func(name string) bool { return wal.ParseName(name).Kind != wal.Segment })

		for ; at < to && at+model.LSN(size) <= t.End; at += model.LSN(size) {
			name := wal.SegmentName(t.Timeline, at, size)
			if i, found := slices.BinarySearch(names, name); !found {
				return name, i < len(names), nil
			}
		}
	}
	return "", false, nil
}

// SegmentsBefore returns the store names of the segments, on any timeline, that end at or before lsn. If any s.List
// fails, it returns that error and no names.
func SegmentsBefore(s Store, lsn model.LSN, size int64) (keys []string, err error) {
	dirs, err := s.List("")
	if err != nil {
		return nil, err
	}

	for _, dir := range dirs {
		if _, ok := wal.ParseTimeline(dir); !ok {
			continue
		}
		names, err := s.List(dir)
		if err != nil {
			return nil, err
		}
		for _, name := range names {
			if f := wal.ParseName(name); f.Kind == wal.Segment && f.End(size) <= lsn {
				keys = append(keys, Key(f.Name))
			}
		}
	}
	return keys, nil
}
