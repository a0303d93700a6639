package repository

import (
	"cmp"
	"context"
	"errors"
	"io/fs"
	"maps"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/pgctl/pgctl/backup/datacopy"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/postgres/archive"
	"github.com/pgctl/pgctl/postgres/wal"
)

// maxFlawsListed limits model.FileChecks.Flaws.
const maxFlawsListed = 5

// ReadBack is the job that reads the files of a series that are new or due, and repairs its packs. Its progress is in
// the repository, so any host continues it.
type ReadBack struct {
	Access Access  `json:"access"`
	Other  *Access `json:"other,omitempty"` // the other repository, if there is one
	Path   string  `json:"path"`            // NAME/UID

	Interval time.Duration `json:"interval,omitempty"` // within which every file is to be read; with 0, it only repairs
	Limit    time.Duration `json:"limit,omitempty"`    // after which it leaves the rest to the next job
	Rate     float64       `json:"rate,omitempty"`     // in bytes per second; 0 means no limit, as for repairs

	// Series is as last known. The bad files of its backups are examined.
	Series model.Series `json:"series"`
	// Ended asks for a check of Series as well, since no primary makes one.
	Ended bool `json:"ended,omitempty"`
	// BackedUp is when the last backup in either repository ended. It may have brought blocks that were lost.
	BackedUp time.Time `json:"backedUp,omitzero"`

	// The instances that may have the blocks.
	DataDir string          `json:"dataDir,omitempty"`
	Peers   []datacopy.Peer `json:"peers,omitempty"`
}

// ReadBackResult is the report of a ReadBack.
type ReadBackResult struct {
	// Series is that of the job, with new Files and, if it has ended, with the result of the check.
	model.Series
	// StoredBytes is the size of its base backups, logical backups and WAL in the repository.
	StoredBytes int64 `json:"storedBytes"`
}

// Name implements backup.Job.
func (ReadBack) Name() string { return "read-back" }

// Run implements backup.Job.
func (b ReadBack) Run(ctx context.Context, report func(ReadBackResult)) (err error) {
	RaiseMemoryLimit()
	d := donors{dataDir: b.DataDir, peers: b.Peers}
	d.Repository, err = Open(b.Access, b.Path)
	if err != nil {
		return err
	}
	if b.Other != nil {
		d.Other, _ = Open(*b.Other, b.Path) // the work on that repository reports an error
	}
	if err := d.Repository.CheckResponsive(); err != nil {
		return err
	}

	if b.Ended { // no RuleCheck may be left to do so
		d.Repository.marker.keepFresh(time.Now())
	}

	found := &b.Series
	j := &backReader{limiter: datacopy.NewLimiter(b.Rate)}
	found.Files, err = b.check(ctx, j, d)
	if err == nil && b.Ended && len(found.Backups) > 0 {
		found, err = d.Repository.checkEnded(*found)
	}
	if err != nil {
		return err
	}

	stored, err := j.storedBytes()
	if err == nil {
		report(ReadBackResult{Series: *found, StoredBytes: stored})
	}
	return err
}

// storedBytes returns the size of the directories that have needed files.
func (j *backReader) storedBytes() (total int64, _ error) {
	for dir := range j.files {
		sizes, err := j.Repository.Sizes(dir)
		if err != nil {
			return 0, err
		}
		for _, size := range sizes {
			total += size
		}
	}
	return total, nil
}

// checkEnded carries out a Check of a series that has no primary.
func (r *Repository) checkEnded(known model.Series) (*model.Series, error) {
	r.trusted = known.Foreign.Trust()
	archived, err := r.WAL()
	if err != nil {
		return nil, err
	}
	return r.check(Check{
		Series: known, History: archived.History, SegmentSize: archived.SegmentSize, Through: known.Archived.LSN,
		Light: true,
	}, nil)
}

// backReader carries out a ReadBack.
type backReader struct {
	*repairer
	limiter *datacopy.Limiter
	files   map[string][]string // the sorted names of all that are needed, by directory
}

func (b ReadBack) check(ctx context.Context, j *backReader, d donors) (summary model.FileChecks, err error) {
	j.repairer, err = newRepairer(d)
	if err != nil {
		return summary, err
	}

	j.suspectKnown(b.BackedUp)
	for _, known := range b.Series.Backups {
		if v := j.Files[known.BadFile]; !v.Bad() || v.At.Before(known.RestoreFailed) {
			j.suspect(known.BadFile)
		}
	}
	if err := j.repair(ctx); err != nil { // at once, since the instances keep changing their blocks
		return summary, err
	}

	if err := j.listFiles(); err != nil {
		return summary, err
	}
	if b.Interval > 0 {
		j.beginPasses(b.Interval)
		err = j.readDue(ctx, b.Limit)
	}
	if err := errors.Join(err, j.Repository.writeLedger(j.ledger)); err != nil {
		return summary, err
	}
	if len(j.suspects) > 0 {
		err = j.repair(ctx)
	}
	if err == nil && len(j.Files) > 0 {
		err = j.dropExpired()
	}
	return j.summarize(), err
}

// listFiles sets j.files. The records themselves are read on the way.
func (j *backReader) listFiles() error {
	j.files = map[string][]string{}
	add := func(name string) { j.files[path.Dir(name)] = append(j.files[path.Dir(name)], path.Base(name)) }
	for id := range j.used.all() {
		add(id.name())
	}
	for _, b := range j.records {
		add(b.dir() + "/manifest.yaml")
		for n := range b.Parts {
			add(indexName(b.ID, n))
		}
	}

	dumps, dumpsErr := j.Repository.List(dumpCatalogDir)
	dirs, err := j.Repository.List("")
	if err := cmp.Or(err, dumpsErr); err != nil {
		return err
	}
	for _, name := range dumps {
		id := strings.TrimSuffix(name, ".json")
		d, err := readRecord(j.Repository, dumpRecordName(id), func(d dumpRecord) bool { return d.ID == id })
		if err != nil && !isDamage(err) {
			return err
		}
		if !lacksKey(err) { // which was given up on purpose
			add(dumpRecordName(id))
		}
		for n := range min(d.Parts, maxPackNumber) {
			add(partName(dumpPrefix+id+"/"+dumpStream, n))
		}
	}

	for _, dir := range dirs {
		if _, isTimeline := wal.ParseTimeline(dir); isTimeline && len(j.records) > 0 {
			j.files[dir], err = j.Repository.List(dir)
			if err != nil {
				return err
			}
		}
	}
	for _, names := range j.files {
		slices.Sort(names)
	}
	return nil
}

// beginPasses begins one for each directory that is new or due. It leaves a third of the interval for the reading.
func (j *backReader) beginPasses(interval time.Duration) {
	maps.DeleteFunc(j.Passes, func(dir string, _ pass) bool { return len(j.files[dir]) == 0 })

	now := time.Now().UTC()
	for dir, names := range j.files {
		p, known := j.Passes[dir]
		if len(names) > 0 && (!known || (p.Done && now.Sub(p.Began).Abs() >= interval/3*2)) {
			j.Passes[dir] = pass{Began: now, EarlierBegan: p.Began, EarlierThrough: p.Through}
			j.changed = true
		}
	}
}

// unread returns the names in a directory that its pass has yet to read.
func (j *backReader) unread(dir string) []string {
	n, found := slices.BinarySearch(j.files[dir], j.Passes[dir].Through)
	if found {
		n++
	}
	return j.files[dir][n:]
}

// readDue continues the passes, the most urgent first, until the limit has passed. One that fails holds up no other.
func (j *backReader) readDue(ctx context.Context, limit time.Duration) (failure error) {
	deadline := time.Now().Add(limit)
	dirs := slices.Sorted(maps.Keys(j.Passes))
	slices.SortStableFunc(dirs, func(a, b string) int { return j.Passes[a].since().Compare(j.Passes[b].since()) })
	for _, dir := range dirs {
		if j.Passes[dir].Done && len(j.unread(dir)) == 0 {
			continue
		}
		err := j.continuePass(ctx, dir, deadline)
		failure = cmp.Or(failure, err)
		if time.Now().After(deadline) || ctx.Err() != nil {
			break
		}
	}

	for _, name := range j.badFiles() { // it may have been put back
		if !IsPack(name) && failure == nil && time.Now().Before(deadline) {
			failure = j.limiter.Wait(ctx, partSize)
			if j.verify(name) == nil {
				j.judge(name, "", nil)
			}
		}
	}
	return failure
}

// continuePass reads at least one file, if one is left.
func (j *backReader) continuePass(ctx context.Context, dir string, deadline time.Time) error {
	sizes, err := j.Repository.Sizes(dir)
	if err != nil {
		return err
	}

	p := j.Passes[dir]
	for _, name := range j.unread(dir) {
		if err := j.limiter.Wait(ctx, int(sizes[name])); err != nil {
			return err
		}
		if err := j.read(dir + "/" + name); err != nil {
			return err
		}

		p.Through = name
		j.Passes[dir] = p
		j.changed = true
		if time.Now().After(deadline) {
			break
		}
	}

	if len(j.unread(dir)) == 0 {
		j.Passes[dir] = pass{Began: p.Began, Through: p.Through, Done: true}
		j.changed = true
	}
	return nil
}

// read enters the verdict on a file. A pack that is bad is examined again, which also reads its patches.
func (j *backReader) read(name string) error {
	if IsPack(name) && j.Files[name].Bad() {
		j.suspect(name)
		return nil
	}

	err := j.verify(name)
	switch {
	case !isDamage(err):
		return err
	case lacksKey(err) && j.outlastsKey(fileOf(name)):
		return nil
	case errors.Is(err, fs.ErrNotExist):
		if err := j.Repository.CheckReachable(); err != nil {
			return err
		}
	}
	j.judge(name, describeDamage(name, err), nil)
	j.suspect(name)
	return nil
}

// outlastsKey reports whether a file may remain after the last backup that had its key. A history does, and so does the
// WAL before the oldest backup while the other repository may lack it.
func (j *backReader) outlastsKey(f wal.File) bool {
	isNeeded := func(b Record) bool { return f.End(b.SegmentSize) > b.Start }
	return f.Kind == wal.History || (f.Kind == wal.Segment && !slices.ContainsFunc(j.records, isNeeded))
}

// verify reads a file, and checks that its content belongs under its name.
func (j *backReader) verify(name string) error {
	f := wal.ParseName(path.Base(name))
	if f.Kind != wal.Segment || len(j.records) == 0 {
		return j.Repository.verify(name)
	}
	archived := archive.WAL{
		Store:       j.Repository,
		History:     model.TimelineHistory{{Timeline: f.Timeline, End: archive.OpenEnded}},
		SegmentSize: j.records[0].SegmentSize,
	}
	return archived.CheckSegment(f.Start(archived.SegmentSize))
}

// dropExpired removes the verdicts on files that nothing needs. Those may be missing because they have just expired.
func (j *backReader) dropExpired() (err error) {
	j.repairer, err = newRepairer(j.donors)
	if err != nil {
		return err
	}
	if err := j.listFiles(); err != nil {
		return err
	}

	isListed := func(id string) bool { return j.files[backupPrefix+id] != nil }
	for name, v := range j.Files {
		if _, needed := slices.BinarySearch(j.files[path.Dir(name)], path.Base(name)); !needed {
			delete(j.Files, name)
			j.changed = true
		} else if v.Repair != nil && !v.repaired() && !slices.ContainsFunc(v.Repair.Spoiled, isListed) {
			v.Repair.Spoiled = nil
			j.judge(name, v.Reason, v.Repair)
		}
	}
	return j.Repository.writeLedger(j.ledger)
}

func (j *backReader) summarize() model.FileChecks {
	now := time.Now().UTC()
	summary := model.FileChecks{At: now}
	for id := range j.used.all() {
		switch v := j.verdict(id.name()); {
		case j.Files[id.name()].repaired():
			summary.Packs.Repaired++
		case v.Bad():
			summary.Packs.Bad++
		case v.Proven():
			summary.Packs.Proven++
		default:
			summary.Packs.Unproven++
		}
	}

	for dir := range j.files {
		summary.Unread += len(j.unread(dir))
		if since := j.Passes[dir].since(); !since.IsZero() && (summary.Since.IsZero() || since.Before(summary.Since)) {
			summary.Since = since
		}
	}

	for _, name := range j.badFiles() {
		if v := j.Files[name]; !v.repaired() {
			summary.Damaged++
			summary.Flaws = append(summary.Flaws, v.Reason)
		}
	}
	summary.Flaws = summary.Flaws[:min(len(summary.Flaws), maxFlawsListed)]
	return summary
}
