package backup

import (
	"cmp"
	"encoding/json"
	"errors"
	"io/fs"
	"slices"
	"strings"
	"time"

	"github.com/pgctl/pgctl/internal/untrusted"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/provision/archive"
)

const (
	catalogDir   = "catalog"
	backupPrefix = "backup-"
	idLayout     = "20060102T150405Z"
	// defaultKeep is the number of backups to keep if the policy has neither a count nor an age.
	defaultKeep = 7
)

// record is the content of a file in the catalog.
type record struct {
	header
	model.BaseBackup
	SegmentSize int64    `json:"segmentSize"` // in bytes
	Streams     []stream `json:"streams"`
}

// stream is a file that is stored in parts.
type stream struct {
	Name     string `json:"name"`
	Parts    int    `json:"parts"`
	Location string `json:"location,omitempty"` // of a tablespace
}

func (r record) dir() string { return backupPrefix + r.ID }

func recordName(id string) string { return catalogDir + "/" + id + ".json" }

// records returns those records of the catalog that can be read, oldest first.
func (r *Repository) records() ([]record, error) {
	all, err := r.catalog()
	return slices.DeleteFunc(all, func(b record) bool { return b.Unusable != "" }), err
}

// catalog returns all records, oldest first. One that is damaged, or needs another key or build, has only ID and
// Unusable, so that it cannot keep the other backups from being used. If none can be read, that is an error.
func (r *Repository) catalog() (all []record, err error) {
	names, err := r.List(catalogDir)
	if err != nil {
		return nil, err
	}
	var refusal error
	for _, name := range names {
		id := strings.TrimSuffix(name, ".json")
		switch b, err := r.record(id); {
		case errors.Is(err, fs.ErrNotExist): // expired meanwhile
		case model.CodeOf(err) == model.CodeRefused:
			refusal = err
			all = append(all, record{BaseBackup: model.BaseBackup{ID: id, Unusable: model.AsError(err).Message}})
		case err != nil:
			return nil, err
		default:
			all = append(all, b)
		}
	}
	if !slices.ContainsFunc(all, func(b record) bool { return b.Unusable == "" }) {
		return nil, refusal
	}
	return all, nil
}

func (r *Repository) record(id string) (record, error) {
	return readRecord(r, recordName(id), func(b record) bool { return b.ID == id && b.SegmentSize > 0 })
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
		if errors.Is(err, fs.ErrNotExist) { // expired meanwhile
			continue
		} else if lacksKey(err) && name != names[len(names)-1] {
			continue
		} else if err != nil {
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
	text, err := untrusted.ReadAll(f, untrusted.MaxFile)
	if err := cmp.Or(err, f.Close(), r.checkHeader(name, text)); err != nil {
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

func summaries(records []record) []model.BaseBackup {
	all := make([]model.BaseBackup, len(records))
	for i, r := range records {
		all[i] = r.BaseBackup
	}
	return all
}

// inHistory reports whether recovery from b can follow h. If h is nil, it is assumed to.
func inHistory(b model.BaseBackup, h model.TimelineHistory) bool {
	end, known := h.EndOf(b.Timeline)
	return h == nil || known && b.End <= end
}

// Choose returns the index of the newest of backups, which are sorted by age, from which recovery along history h can
// reach target, or of the one that target names. h may be nil if it is unknown.
//
// The backup must have ended before the target: given an earlier time, PostgreSQL may return later data without a word.
func Choose(backups []model.BaseBackup, h model.TimelineHistory, target model.Clone) (int, error) {
	var oldest *model.BaseBackup
	for i, b := range slices.Backward(backups) {
		if !inHistory(b, h) || cmp.Or(target.Backup, b.ID) != b.ID {
			continue
		}
		if (target.Time.IsZero() || !b.Finished.After(target.Time)) && (target.LSN == 0 || b.End <= target.LSN) {
			return i, nil
		}
		oldest = &b
	}
	if oldest == nil {
		return 0, model.Errorf(model.CodeRefused, "cluster %s has no usable backup", target.Cluster).
			WithHint("after a restore or upgrade, its first one takes a moment; see pgctl operations %s", target.Cluster)
	}
	return 0, model.Errorf(model.CodeRefused,
		"the target precedes the recovery window of %s, which begins at %s (LSN %s)",
		target.Cluster, oldest.WindowStart().Format(time.RFC3339), oldest.End)
}

// LeastKept returns the number of backups that a policy keeps regardless of their age.
func LeastKept(policy model.Backup) int {
	if policy.Keep == 0 && policy.KeepDays == 0 {
		return defaultKeep
	}
	return policy.Keep
}

// firstKept returns the index of the oldest backup that the policy retains. That is the newest one from which both
// policy.Keep backups and a window of policy.KeepDays remain. Unusable backups, such as those that h has abandoned, do
// not count.
func firstKept(backups []model.BaseBackup, h model.TimelineHistory, policy model.Backup, now time.Time) int {
	keep := LeastKept(policy)
	for i, b := range slices.Backward(backups) {
		if b.Unusable != "" || !inHistory(b, h) {
			continue
		}
		if keep--; keep <= 0 && (policy.KeepDays == 0 || b.Finished.Before(now.AddDate(0, 0, -policy.KeepDays))) {
			return i
		}
	}
	return 0
}

// expire applies a retention policy. unusable has the IDs of the backups that a survey has found to be so.
func (r *Repository) expire(policy model.Backup, now time.Time, unusable ...string) error {
	all, err := r.catalog()
	if err != nil {
		return err
	}
	for i, b := range all {
		if slices.Contains(unusable, b.ID) {
			all[i].Unusable = "surveyed"
		}
	}
	h, err := archive.LatestHistory(r)
	if err != nil {
		return err
	}
	if first := firstKept(summaries(all), h, policy, now); first > 0 {
		if err := r.deleteRecords(func(id string) bool { return id < all[first].ID }); err != nil {
			return err
		}
	}
	return r.collectGarbage()
}

// deleteRecords deletes the records of expired backups, oldest first. It includes those that records skips.
func (r *Repository) deleteRecords(expired func(id string) bool) error {
	names, err := r.List(catalogDir)
	for _, name := range names {
		if id, ok := strings.CutSuffix(name, ".json"); ok && err == nil && expired(id) {
			err = r.Delete(recordName(id))
		}
	}
	return err
}

// remove deletes one backup.
func (r *Repository) remove(id string) error {
	if err := r.Delete(recordName(id)); err != nil {
		return err
	}
	if err := r.removeDir(backupPrefix + id); err != nil {
		return err
	}
	return r.collectGarbage()
}

// collectGarbage deletes the WAL that no backup needs, and the files of backups that have expired or failed. It spares
// those that began after the newest complete one, which may still be running. Timeline histories are kept.
func (r *Repository) collectGarbage() error {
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
	newest := all[len(all)-1]
	for _, dir := range dirs {
		listed := slices.ContainsFunc(all, func(b record) bool { return b.dir() == dir })
		if strings.HasPrefix(dir, backupPrefix) && !listed && dir < newest.dir() {
			if err := r.removeDir(dir); err != nil {
				return err
			}
		}
	}
	needed := newest.Start
	for _, b := range all {
		needed = min(needed, b.Start) // a later backup of a standby may start earlier
	}
	if needed == 0 { // a record is unreadable
		return nil
	}
	segments, err := archive.SegmentsBefore(r, needed, newest.SegmentSize)
	if err != nil {
		return err
	}
	return r.Delete(segments...)
}

func (r *Repository) removeDir(dir string) error {
	names, err := r.List(dir)
	if err != nil {
		return err
	}
	for i := range names {
		names[i] = dir + "/" + names[i]
	}
	if d, ok := r.objects.(archive.Dir); ok {
		names = append(d.Unfinished(dir), names...)
	}
	return r.Delete(names...)
}
