package control

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"time"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/model/disk"
	"github.com/pgctl/pgctl/system/reserve"
)

// measureTimeout limits how long the files of an instance are counted for an estimate.
const measureTimeout = 5 * time.Second

// HasRoomFor reports whether the disk can take another size bytes, and still has room for WAL and growth.
func (i *Instance) HasRoomFor(size int64) bool {
	budget, err := reserve.JobBudget(i.Dir())
	return err == nil && budget.Fits(size)
}

// RoomForCopy estimates the bytes that a second copy of size bytes needs beside the instance, with its WAL, if it is
// seeded from the instance's files. Where those can be reflinked, most of them count as shared. available is what a job
// may take, so the copy fits if need <= available. Of several disks, both describe the one with the least to spare.
//
// It counts files for up to five seconds, and fails if a disk cannot be measured.
func (h *Handle) RoomForCopy(size int64) (need, available int64, err error) {
	ctx, cancel := context.WithTimeout(context.Background(), measureTimeout)
	defer cancel()

	files := h.Files()
	needs := reserve.Need{}
	for _, dir := range h.TablespaceDirs() {
		part, _ := files.Usage(ctx, dir, "") // it then counts for the data disk
		part = min(part, size)
		size -= part
		needs[dir] = disk.CopyNeed(part, 0)
		if files.CanReflink(dir) {
			needs[dir] = disk.CopyNeed(part, part)
		}
	}

	var shared int64
	if files.CanReflink(h.PGData()) {
		shared, _ = files.Usage(ctx, h.PGData(), "pg_wal") // what cannot be read is not shared
		if ctx.Err() != nil {
			shared = size
		}
	}
	needs[h.Dir()] = disk.CopyNeed(size, shared) + disk.LeastWAL // a restore replays there even with a WAL disk
	if h.WALRoot != "" {
		needs[h.WALDir()] = disk.LeastWAL
	}

	all, err := reserve.Job{Files: files}.Demands(needs)
	if err != nil {
		return 0, 0, err
	}
	tightest := slices.MinFunc(all, func(a, b reserve.Demand) int {
		return cmp.Compare(a.JobRoom()-a.Bytes, b.JobRoom()-b.Bytes)
	})
	return tightest.Bytes, tightest.JobRoom(), nil
}

// HasRoomForCopy reports whether the copy fits according to RoomForCopy.
func (h *Handle) HasRoomForCopy(size int64) bool {
	need, available, err := h.RoomForCopy(size)
	return err == nil && need <= available
}

// spaceFailure records a copy or restore that did not fit.
type spaceFailure struct {
	err     error
	free    uint64 // bytes, after its files were removed
	skipped int    // attempts since
}

// maxSkippedAttempts is the number of attempts, at most 30 s apart, after which a copy or restore is tried even without
// more free space. The shortage may have been on another disk.
const maxSkippedAttempts = 10

// lacksSpace reports whether a job has failed for lack of disk space, which other instances then need.
func lacksSpace(err error) bool { return isDiskFull(err) || errors.Is(err, model.ErrNoSpace) }

// noteSpaceFailure delays the next attempts at j if err is a lack of space. A restore that was refused has cost others
// nothing, and clients may be waiting for it.
func (h *Handle) noteSpaceFailure(j job, err error) {
	refused := errors.Is(err, model.ErrNoSpace) && !errors.Is(err, model.ErrFilledDisk)
	if !lacksSpace(err) || (refused && j.key == restoreKey) {
		return
	}

	free, _ := freeSpace(h.Dir()) // it only delays an attempt
	h.noSpace.CompareAndSwap(nil, &spaceFailure{err: err, free: free})
}

// repeatSpaceFailure returns the error of the last attempt if that did not fit and no space was freed since.
func (i *Instance) repeatSpaceFailure() error {
	last := i.noSpace.Swap(nil)
	free, _ := freeSpace(i.Dir()) // it only delays an attempt
	if last == nil || free > last.free+last.free/10 || last.skipped >= maxSkippedAttempts {
		return nil
	}

	i.noSpace.Store(&spaceFailure{err: last.err, free: last.free, skipped: last.skipped + 1})
	return last.err
}

// checkSpace spares the source of a base backup a pointless checkpoint.
func (i *Instance) checkSpace() error {
	if budget, err := reserve.JobBudget(i.Dir()); err == nil && budget.JobRoom() == 0 {
		free := model.FormatBytes(max(budget.Available(), 0))
		return model.Errorf(model.CodeUnavailable, "not enough disk space for a base backup: %s free", free).
			WithReasons(model.ErrNoSpace).
			WithHint("free up space on the file system of %s; pgctl cluster leftover list %s lists old data", i.Data, i.Cluster)
	}
	return i.repeatSpaceFailure()
}

var rewindPlanPattern = regexp.MustCompile(
	rewindPlanned + ` (\d{1,12}) MB \(total source directory size is (\d{1,12}) MB\)`)

// checkRewindSpace refuses a rewind that would fill the instance's disks, given the output of a dry run. pg_rewind also
// copies all WAL of its source, so a new copy may fit where it does not; the error then wraps ErrReinitRequired.
func (i *Instance) checkRewindSpace(ctx context.Context, plan string) error {
	m := rewindPlanPattern.FindStringSubmatch(plan)
	job := reserve.Job{Files: i.Files()}
	disks, _ := job.Demands(job.WithLinks(i.PGData())) // pg_rewind has just read them
	if m == nil || len(disks) == 0 {
		return nil
	}
	copied, _ := strconv.ParseInt(m[1], 10, 64) // digits
	total, _ := strconv.ParseInt(m[2], 10, 64)

	// The plan does not tell the disks apart.
	var room int64
	for _, d := range disks {
		room += min(d.WriteRoom(), copied<<20)
	}
	if copied<<20 <= room {
		return nil
	}

	var data int64
	for _, dir := range append(i.TablespaceDirs(), i.PGData()) {
		size, err := i.Files().Usage(ctx, dir, "pg_wal")
		if err != nil {
			return err
		}
		data += size
	}
	wal, err := i.Files().Usage(ctx, i.file("pg_wal"), "")
	growth := total<<20 - data - wal
	if err != nil || growth <= room {
		return err
	}

	err = model.Errorf(model.CodeUnavailable,
		"not enough disk space to rewind %s: it would grow by %s, and has room for %s",
		i.Name, model.FormatBytes(growth), model.FormatBytes(room)).
		WithReasons(model.ErrNoSpace).
		WithHint("free up space on the file system of %s", i.Data)
	if i.HasRoomForCopy(data) {
		return fmt.Errorf("%w: %w", ErrReinitRequired, err)
	}
	return err
}
