package repository

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"io/fs"
	"path"
	"slices"
	"strconv"
	"strings"

	"github.com/pgctl/pgctl/backup/datacopy"
	"github.com/pgctl/pgctl/internal/untrusted"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/postgres/archive"
)

const (
	catalogDir   = "catalog"
	backupPrefix = "backup-"
	// Empty files in the directory of a backup; see model.BaseBackup.Keep.
	keepMark     = "keep"
	detachedMark = "detached"
	suspectMark  = "suspect" // see model.BaseBackup.Suspicion

	idLayout = model.BackupIDLayout
	// maxRecordSize also applies to the parts of an index.
	maxRecordSize = 16 << 20
)

// Record describes a complete base backup. It is the content of a file in the catalog.
type Record struct {
	header
	model.BaseBackup
	datacopy.Ending
	SegmentSize int64 `json:"segmentSize"` // in bytes
	Parts       int   `json:"parts"`       // of the index
	// Packs has those that the index refers to, by the ID of the backup that stored them.
	Packs    packSet  `json:"packs"`
	SizeSums sizeSums `json:"sizeSums,omitempty"` // of Packs
	// LastFullRead is the ID of the last backup that has read all files, which may be this one.
	LastFullRead string `json:"lastFullRead,omitempty"`
}

func (r Record) dir() string { return backupPrefix + r.ID }

// Needs reports whether a file is one of the backup's own or a pack that it uses.
func (r Record) Needs(name string) bool {
	id, isPack := parsePack(name)
	return path.Dir(name) == r.dir() || (isPack && r.Packs.has(id))
}

func recordName(id string) string { return catalogDir + "/" + id + ".json" }

// Records returns those records of the catalog that can be read, oldest first.
func (r *Repository) Records() ([]Record, error) {
	all, err := r.catalog()
	return slices.DeleteFunc(all, func(b Record) bool { return b.Unusable != "" }), err
}

// Unreadable returns why Records leaves out the oldest backup that it does, or "".
func (r *Repository) Unreadable() string {
	all, _ := r.catalog() // Records reports that
	for _, b := range all {
		if b.Unusable != "" {
			return b.Unusable
		}
	}
	return ""
}

// catalog returns all records, oldest first. One that is damaged, or needs another key or build, has only ID,
// Detached and Unusable, so that it cannot keep the others from being used. If none can be read, that is an error.
func (r *Repository) catalog() (all []Record, err error) {
	names, err := r.List(catalogDir)
	if err != nil {
		return nil, err
	}

	all = make([]Record, len(names))
	refusals := make([]error, len(names))
	err = datacopy.EachRequest(context.Background(), len(names), func(_ context.Context, n int) error {
		id := strings.TrimSuffix(names[n], ".json")
		b, err := r.record(id)
		switch {
		case errors.Is(err, fs.ErrNotExist): // expired meanwhile
			return nil
		case model.CodeOf(err) == model.CodeRefused:
			refusals[n] = err
			b = Record{BaseBackup: model.BaseBackup{ID: id, Unusable: model.AsError(err).Message}}
			err = r.readMarks(&b)
		}
		all[n] = b
		return err
	})
	if err != nil {
		return nil, err
	}

	all = slices.DeleteFunc(all, func(b Record) bool { return b.ID == "" })
	if !slices.ContainsFunc(all, func(b Record) bool { return b.Unusable == "" }) {
		slices.Reverse(refusals) // that of the newest says most
		return nil, cmp.Or(refusals...)
	}
	return all, r.addVerdicts(all)
}

func (r *Repository) record(id string) (Record, error) {
	b, err := readRecord(r, recordName(id), func(b Record) bool { return b.ID == id && b.SegmentSize > 0 })
	if err == nil {
		err = r.readMarks(&b)
	}
	return b, err
}

// readMarks sets Detached and Suspicion in b.
func (r *Repository) readMarks(b *Record) error {
	names, err := r.List(b.dir())
	b.Detached = slices.Contains(names, detachedMark)
	if slices.Contains(names, suspectMark) {
		b.Suspicion = model.Suspicion{Reason: "it has blocks of an instance in which a fault was found", Hidden: true}
	}
	return err
}

// ownWAL yields the start of each segment that the backup needs to become consistent.
func (r Record) ownWAL(yield func(model.LSN) bool) {
	size := model.LSN(r.SegmentSize)
	for at := r.Start - r.Start%size; at < r.End; at += size {
		if !yield(at) {
			return
		}
	}
}

// readRecords decodes the files of a catalog in the order of their names. It skips those whose key has been given up,
// which shows in that a later one is readable. Otherwise no backup could ever succeed again.
func readRecords[T any](r *Repository, dir string, valid func(record T, name string) bool) (all []T, err error) {
	names, err := r.List(dir)
	if err != nil {
		return nil, err
	}

	for _, name := range names {
		b, err := readRecord(r, dir+"/"+name, func(b T) bool { return valid(b, name) })
		switch {
		case errors.Is(err, fs.ErrNotExist): // expired meanwhile
			continue
		case lacksKey(err) && name != names[len(names)-1]:
			continue
		case err != nil:
			return nil, err
		}
		all = append(all, b)
	}
	return all, nil
}

func readRecord[T any](r *Repository, name string, valid func(T) bool) (b T, err error) {
	f, err := r.Get(name)
	if err != nil {
		return b, err
	}
	text, err := untrusted.ReadAll(f, maxRecordSize)
	closeErr := f.Close()
	if err := cmp.Or(err, closeErr, r.checkHeader(name, text)); err != nil {
		return b, err
	}

	if json.Unmarshal(text, &b) != nil || !valid(b) {
		return b, model.Errorf(model.CodeRefused, "%s is not the record of a backup", name)
	}
	return b, nil
}

// writeRecord stores the record of backup id under name, provided that dir has the expected number of files.
func (r *Repository) writeRecord(id, dir string, files int, name string, record any) error {
	names, err := r.List(dir)
	if err != nil {
		return err
	}
	if len(names) != files {
		return model.Errorf(model.CodeConflict, "backup %s has %d files instead of %d", id, len(names), files)
	}

	text, err := json.MarshalIndent(record, "", "  ")
	if err != nil {
		return err
	}
	return r.write(name, text)
}

func summaries(records []Record) []model.BaseBackup {
	all := make([]model.BaseBackup, len(records))
	for i, r := range records {
		all[i] = r.BaseBackup
	}
	return all
}

// InHistory reports whether recovery from b can follow h. If h is nil, it is assumed to.
func InHistory(b model.BaseBackup, h model.TimelineHistory) bool {
	end, known := h.EndOf(b.Timeline)
	return h == nil || (known && b.End <= end)
}

// mayBeKept reports whether b has, or may have, the mark of a backup that never expires.
func (r *Repository) mayBeKept(b Record) bool {
	names, err := r.List(b.dir())
	return err != nil || slices.Contains(names, keepMark)
}

// deleteRecords deletes the records of expired backups, oldest first. It includes those that Records skips.
func (r *Repository) deleteRecords(expired func(id string) bool) error {
	names, err := r.List(catalogDir)
	if err != nil {
		return err
	}

	for _, name := range names {
		if id, ok := strings.CutSuffix(name, ".json"); ok && expired(id) {
			if err := r.Delete(recordName(id)); err != nil {
				return err
			}
		}
	}
	return nil
}

// remove deletes one backup.
func (r *Repository) remove(id string) error {
	if err := r.Delete(recordName(id)); err != nil {
		return err
	}
	if err := r.removeDir(backupPrefix + id); err != nil {
		return err
	}
	return r.collectGarbage(id)
}

// collectGarbage deletes the WAL and the packs that no backup needs, and the indexes of backups that have expired or
// failed. It spares what began after the newest complete backup, which may still be running or be resumed, unless its
// ID is among deleted. Timeline histories are kept, and what the branches need that were set aside.
//
// It takes no lock, and several may run at once. A running backup uses only packs of the newest complete one and later
// ones, and is not listed unless that is still the newest; see commit.
func (r *Repository) collectGarbage(deleted ...string) error {
	all, err := r.catalog()
	if err != nil || len(all) == 0 {
		return err
	}
	if names, err := r.List(catalogDir); err != nil || len(names) > len(all) {
		return err // what an unreadable backup needs is unknown, and its key may return
	}

	dirs, err := r.List("")
	if err != nil {
		return err
	}

	asides, err := r.asidesIn(dirs)
	if err != nil {
		return err
	}

	newest := all[len(all)-1]
	used := asides.packs()
	needed := newest.Start
	spared := map[model.LSN]bool{} // the starts of segments, on any timeline
	for _, b := range all {
		used.addAll(b.Packs)
		if !b.Detached || b.Unusable != "" { // what an unreadable record needs is unknown
			needed = min(needed, b.Start) // a later backup of a standby may start earlier
			continue
		}
		for at := range b.ownWAL {
			spared[at] = true
		}
	}

	for _, dir := range dirs {
		listed := slices.ContainsFunc(all, func(b Record) bool { return b.dir() == dir })
		id, hasPacks := strings.CutPrefix(dir, packPrefix)
		switch {
		case strings.HasPrefix(dir, backupPrefix) && !listed && !asides.hasDir(dir) && dir < newest.dir():
			err = r.removeDir(dir)
		case dir == rekeyedDir && !r.needsOldKey(all):
			err = r.removeDir(dir)
		case dir == verdictDir:
			err = r.removeVerdicts(all, deleted)
		case dir == patchDir && needed != 0:
			err = r.removeExcept(dir, func(name string) bool {
				id, ok := patchedPack(name)
				return !ok || used.has(id) || id.Backup > newest.ID
			})
		case hasPacks && needed != 0 && (id <= newest.ID || slices.Contains(deleted, id)):
			err = r.removeExcept(dir, func(name string) bool {
				n, err := strconv.Atoi(name)
				return err != nil || used.has(packID{id, n})
			})
		}
		if err != nil {
			return err
		}
	}

	if needed == 0 { // a record is unreadable
		return nil
	}
	segments, err := archive.SegmentsBefore(r, min(needed, cmp.Or(r.keepWAL, needed)), newest.SegmentSize)
	if err != nil {
		return err
	}
	isSpared := func(key string) bool { return spared[fileOf(key).Start(newest.SegmentSize)] || asides.hasSegment(key) }
	return r.Delete(slices.DeleteFunc(segments, isSpared)...)
}

// discardUnfinished deletes what has been stored since the newest complete backup.
func (r *Repository) discardUnfinished() error {
	records, err := r.List(catalogDir)
	dirs, dirsErr := r.List("")
	if err := errors.Join(err, dirsErr); err != nil {
		return err
	}
	dirs, err = r.withoutAsides(dirs)
	if err != nil {
		return err
	}

	for _, dir := range dirs {
		kind, id, _ := strings.Cut(dir, "-")
		if (kind+"-" == backupPrefix || kind+"-" == packPrefix) && id > newestID(records) {
			err = errors.Join(err, r.removeDir(dir))
		}
	}
	return err
}

func (r *Repository) removeDir(dir string) error {
	return r.removeExcept(dir, func(string) bool { return false })
}

func (r *Repository) removeExcept(dir string, keep func(name string) bool) error {
	names, err := r.List(dir)
	if err != nil {
		return err
	}

	names = slices.DeleteFunc(names, keep)
	for i := range names {
		names[i] = dir + "/" + names[i]
	}
	if d, ok := r.objects.(archive.Dir); ok {
		names = append(d.Unfinished(dir), names...)
	}
	return r.Delete(names...)
}
