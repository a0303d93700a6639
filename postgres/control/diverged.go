package control

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"math"
	"os"
	"path/filepath"
	"slices"

	"github.com/pgctl/pgctl/internal/durable"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/postgres/wal"
	"github.com/pgctl/pgctl/system/userfs"
)

const (
	// divergedDir, in an incarnation's directory, has a subdirectory for each divergence. That holds divergedSummary and,
	// unless the whole data directory was kept, the WAL segments.
	divergedDir     = "diverged"
	divergedSummary = "summary.json"

	maxDivergedBytes = 256 << 20 // per rewind
	maxDivergedSets  = 3         // per incarnation

	endless = model.LSN(math.MaxUint64)
)

// Lineage identifies the WAL of an instance.
type Lineage struct {
	SystemID string
	Timeline model.Timeline
	History  model.TimelineHistory
	Origins  []model.TimelineOrigin // may be incomplete
}

// forkPoint returns the position after which the WAL of a and b differs, or endless if they share their timeline.
func forkPoint(a, b Lineage) model.LSN {
	ours := append(slices.Clip(a.History), model.TimelineSwitch{Timeline: a.Timeline, End: endless})
	theirs := append(slices.Clip(b.History), model.TimelineSwitch{Timeline: b.Timeline, End: endless})
	conflicts := func(o model.TimelineOrigin) bool {
		return slices.ContainsFunc(b.Origins, func(p model.TimelineOrigin) bool { return p.Timeline == o.Timeline && p != o })
	}

	var fork model.LSN
	for n := range min(len(ours), len(theirs)) {
		t := ours[n].Timeline
		if t != theirs[n].Timeline ||
			slices.ContainsFunc(a.Origins, func(o model.TimelineOrigin) bool { return o.Timeline == t && conflicts(o) }) {
			break
		}
		fork = min(ours[n].End, theirs[n].End)
		if ours[n].End != theirs[n].End {
			break
		}
	}
	return fork
}

// findDivergence reads the WAL of the stopped instance that source lacks. The result is nil if there is none. The
// second result has the segments of that WAL.
func (i *Instance) findDivergence(ctx context.Context, source Lineage) (*model.DivergedWAL, localWAL, error) {
	control, err := i.ControlData(ctx)
	if err != nil || control.SystemID != source.SystemID {
		return nil, localWAL{}, err
	}

	own := Lineage{Timeline: max(control.Timeline, control.MinRecovery.Timeline)}
	own.History, err = i.History(own.Timeline)
	if err != nil {
		return nil, localWAL{}, err
	}
	own.Origins = i.Origins(own.Timeline, own.History)

	d := &model.DivergedWAL{Timeline: own.Timeline, From: forkPoint(own, source)}
	if d.From == endless {
		return nil, localWAL{}, nil
	}

	w, err := i.localWAL(own.Timeline, own.History)
	if err != nil {
		return nil, localWAL{}, err
	}
	err = w.countCommits(ctx, d.From, d)
	if err == nil && d.To == 0 && control.Redo > d.From { // the beginning has been recycled
		d.Partial = true
		err = w.countCommits(ctx, control.Redo, d)
	}
	if err != nil || d.To == 0 {
		return nil, w, err
	}
	return d, w, nil
}

// countCommits reads all records from the given position and updates d.To and d.Commits.
func (w localWAL) countCommits(ctx context.Context, at model.LSN, d *model.DivergedWAL) error {
	return w.scan(ctx, at, func(r wal.Record) {
		if r.Kind() == wal.Commit || r.Kind() == wal.CommitPrepared {
			d.Commits++
		}
		d.To = r.End
	})
}

// divergedSet returns the directory for d.
func (i *Instance) divergedSet(d *model.DivergedWAL) string {
	return filepath.Join(i.Dir(), divergedDir, fmt.Sprintf("%s-%016X", wal.TimelineName(d.Timeline), uint64(d.From)))
}

// KeepDivergedWAL copies the WAL that source lacks out of the stopped instance, before a rewind deletes it. It copies
// at most 256 MB and a quarter of the free space, from the fork point on, and keeps three such copies.
//
// The result is nil if there is no such WAL or an earlier call has kept it. If the copy fails, the result has no Dir
// and comes with the error.
func (i *Instance) KeepDivergedWAL(ctx context.Context, source Lineage) (*model.DivergedWAL, error) {
	d, w, err := i.findDivergence(ctx, source)
	if d == nil {
		return nil, err
	}

	dir := i.divergedSet(d)
	if kept, err := readDivergedSet(dir); err == nil && kept.To == d.To {
		return nil, nil
	}

	//nolint:forbidigo // dir is the daemon's
	if err := errors.Join(i.pruneDivergedSets(), os.MkdirAll(dir, 0o700)); err != nil {
		return d, err
	}
	if err := w.fillDivergedSet(ctx, d, dir); err != nil {
		return d, errors.Join(err, userfs.Own.RemoveAll(dir))
	}
	d.Dir = dir
	return d, nil
}

// fillDivergedSet copies as much of d as may be kept to dir, and then writes the summary.
func (w localWAL) fillDivergedSet(ctx context.Context, d *model.DivergedWAL, dir string) error {
	free, err := freeSpace(dir)
	if err != nil {
		return err
	}
	if err := w.copySegments(ctx, d, dir, model.LSN(min(maxDivergedBytes, free/4))); err != nil {
		return err
	}
	return writeDivergedSet(dir, *d)
}

// copySegments copies the segments of d to dir, up to limit bytes, and sets d.Partial if any is left out.
func (w localWAL) copySegments(ctx context.Context, d *model.DivergedWAL, dir string, limit model.LSN) error {
	size := model.LSN(w.segmentSize)
	if limit < size {
		return fmt.Errorf("too little space for a WAL segment of %s", model.FormatBytes(w.segmentSize))
	}

	open := w.segmentOpener()
	for at := d.From - d.From%size; at < d.To && ctx.Err() == nil; at += size {
		if limit < size {
			d.Partial = true
			break
		}
		file, err := open(at)
		if errors.Is(err, fs.ErrNotExist) {
			d.Partial = true
			continue
		}
		if err != nil {
			return err
		}

		limit -= size
		//nolint:forbidigo // dir is the daemon's
		_, err = durable.WriteFunc(filepath.Join(dir, filepath.Base(file.Name())), func(to io.Writer) (int64, error) {
			return io.CopyN(to, file, w.segmentSize)
		})
		if err := errors.Join(err, file.Close()); err != nil {
			return err
		}
	}
	return ctx.Err()
}

// pruneDivergedSets makes room for one more copy. It removes those without commits first, then the oldest.
func (i *Instance) pruneDivergedSets() (err error) {
	dirs, _ := userfs.Own.Glob(filepath.Join(i.Dir(), divergedDir, "*")) // sorted by timeline; the pattern is valid
	worth := func(dir string) int {
		d, _ := readDivergedSet(dir) // an interrupted copy has no summary
		return min(d.Commits, 1)
	}
	slices.SortStableFunc(dirs, func(a, b string) int { return cmp.Compare(worth(a), worth(b)) })

	for _, dir := range dirs[:max(0, len(dirs)-maxDivergedSets+1)] {
		err = errors.Join(err, userfs.Own.RemoveAll(dir))
	}
	return err
}

// NoteDivergedWAL records which WAL of a retired incarnation source lacks. name is that of its directory, next to this
// incarnation's. Nothing is copied, since the whole data directory is kept. The result is nil if there is no such WAL
// or the directory has been examined before. One whose pg_control or WAL could not be read is an error, and does not
// count as examined.
func (i *Instance) NoteDivergedWAL(ctx context.Context, name string, source Lineage) (*model.DivergedWAL, error) {
	retired := newInstance(&Handle{Options: i.Options})
	retired.Incarnation = model.Incarnation(name)
	if err := retired.setUser(); err != nil {
		return nil, err
	}

	dir := filepath.Join(retired.Dir(), divergedDir, inPlaceSet)
	if userfs.Own.Exists(dir) || userfs.Own.Exists(retired.rewindingFile()) || !userfs.Own.Exists(retired.PGData()) {
		return nil, nil
	}

	d, _, err := retired.findDivergence(ctx, source)
	if err != nil {
		return nil, err
	}

	// Even an empty directory records that the incarnation has been examined.
	//nolint:forbidigo // dir is the daemon's
	if err := os.MkdirAll(dir, 0o700); err != nil || d == nil {
		return nil, err
	}
	if err := writeDivergedSet(dir, *d); err != nil {
		return nil, err
	}
	noted, err := readDivergedSet(dir)
	return &noted, err
}

// inPlaceSet is the name of the directory that describes WAL in the data directory of a retired incarnation.
const inPlaceSet = "retired"

// LatestDivergedWAL returns the latest diverged WAL with commits that any incarnation of the instance has kept on this
// host, or nil.
func (i *Instance) LatestDivergedWAL() (latest *model.DivergedWAL) {
	dirs, _ := userfs.Own.Glob(filepath.Join(filepath.Dir(i.Dir()), "*", divergedDir, "*")) // the pattern is valid
	for _, dir := range dirs {
		d, err := readDivergedSet(dir)
		if err == nil && d.Commits > 0 && userfs.Own.Exists(d.Dir) && (latest == nil || d.From > latest.From) {
			latest = &d
		}
	}
	return latest
}

// DivergedWALIn returns all diverged WAL that is kept in the directory of an incarnation.
func DivergedWALIn(incarnationDir string) (all []model.DivergedWAL) {
	dirs, _ := userfs.Own.Glob(filepath.Join(incarnationDir, divergedDir, "*")) // the pattern is valid
	for _, dir := range dirs {
		if d, err := readDivergedSet(dir); err == nil {
			all = append(all, d)
		}
	}
	return all
}

// IsDivergedCopy reports whether d.Dir was made for d, as opposed to being the pg_wal of a data directory.
func IsDivergedCopy(d model.DivergedWAL) bool {
	return filepath.Base(filepath.Dir(d.Dir)) == divergedDir
}

// writeDivergedSet writes the summary, which completes dir. It holds no path, since retiring an incarnation moves it.
func writeDivergedSet(dir string, d model.DivergedWAL) error {
	text, err := json.MarshalIndent(d, "", "  ")
	if err == nil {
		err = WriteDurable(filepath.Join(dir, divergedSummary), append(text, '\n'))
	}
	return errors.Join(err, userfs.Own.SyncDirs(filepath.Dir(dir), filepath.Dir(filepath.Dir(dir))))
}

func readDivergedSet(dir string) (d model.DivergedWAL, err error) {
	text, err := userfs.Own.ReadFile(filepath.Join(dir, divergedSummary))
	if err == nil {
		err = json.Unmarshal(text, &d)
	}
	d.Dir = dir
	if filepath.Base(dir) == inPlaceSet {
		d.Dir = filepath.Join(dir, "..", "..", "pgdata", "pg_wal")
	}
	return d, err
}
