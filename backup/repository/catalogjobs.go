package repository

import (
	"cmp"
	"context"
	"time"

	"github.com/pgctl/pgctl/backup/datacopy"
	"github.com/pgctl/pgctl/model"
)

// Lists is what a repository has of a series, oldest first. A list that the job has not read is nil.
type Lists struct {
	Catalog []model.BaseBackup `json:"catalog,omitempty"`
	Dumps   []model.Dump       `json:"dumps,omitzero"` // empty, but not nil, after the last one was deleted
}

// CatalogUpdate is the report of the jobs that create, check, list or delete the backups of a running cluster.
type CatalogUpdate struct {
	datacopy.Progress
	Lists
	Summary // of the backup that was created or checked

	NeedsWAL bool      `json:"needsWAL,omitempty"` // the job waits for the primary to archive its current segment
	Proven   time.Time `json:"proven,omitzero"`    // when the backup passed the drill
	// Timing is what that drill has measured, unless it was not typical of a restore.
	Timing model.RestoreTiming `json:"timing,omitzero"`
}

// Summary describes the data that a job has read.
type Summary struct {
	Backup  string `json:"backup,omitempty"`  // ID; empty for the copy of a running instance
	Size    int64  `json:"size,omitempty"`    // bytes
	Damage  string `json:"damage,omitempty"`  // describes the damaged pages
	Reached string `json:"reached,omitempty"` // describes the point at which recovery ended, if there was one
	// Repeat is true if a backup has failed only because of what happened meanwhile, such as in wal.CopyCheck.
	Repeat bool `json:"repeat,omitempty"`
	// Findings is what a drill or restore has found wrong, whether or not it has succeeded.
	Findings model.RestoreFindings `json:"findings,omitzero"`
}

func catalogProgress(report func(CatalogUpdate)) func(datacopy.Progress) {
	return func(p datacopy.Progress) { report(CatalogUpdate{Progress: p}) }
}

// ReportCatalog ends a job with the list of base backups, which even a failure may have changed. It returns failure,
// or else the error of the listing.
func (r *Repository) ReportCatalog(report func(CatalogUpdate), result Summary, failure error) error {
	all, err := r.catalog()
	report(CatalogUpdate{Summary: result, Lists: Lists{Catalog: summaries(all)}})
	return cmp.Or(failure, err)
}

// reportDumps is like reportCatalog for logical backups.
func (r *Repository) reportDumps(report func(CatalogUpdate), result Summary, failure error) error {
	all, err := r.dumps()
	report(CatalogUpdate{Summary: result, Lists: Lists{Dumps: all}})
	return cmp.Or(failure, err)
}

// List is the job that reads the lists of base backups and logical backups.
type List struct {
	Location
}

// Name implements backup.Job.
func (List) Name() string { return "list" }

// Run implements backup.Job.
func (l List) Run(_ context.Context, report func(CatalogUpdate)) error {
	both, err := l.OpenReachable()
	if err != nil {
		return err
	}

	err = both.Repository.reportDumps(report, Summary{}, nil)
	return both.Repository.ReportCatalog(report, Summary{}, err)
}

// Expire is the job that deletes the base backups and the WAL that a policy no longer retains.
type Expire struct {
	Location
	Policy   model.Backup `json:"policy,omitzero"`
	Unusable []string     `json:"unusable,omitempty"` // IDs of backups that do not count
	// Checked has the verdicts that the store knows, by the ID of the backup. The repository may lack some.
	Checked map[string]model.Verdict `json:"checked,omitempty"`
	// Suspicions is the same for model.BaseBackup.Suspicion.
	Suspicions map[string]model.Suspicion `json:"suspicions,omitempty"`
	// Restores has the backups that running restores need.
	Restores []model.Hold `json:"restores,omitempty"`
	// Gaps are those that the store knows in the WAL.
	Gaps []model.ArchiveGap `json:"gaps,omitempty"`
	// KeepWAL, unless 0, is where the WAL begins that stays although no backup needs it.
	KeepWAL model.LSN `json:"keepWAL,omitempty"`
}

// Name implements backup.Job.
func (Expire) Name() string { return "expire" }

// Run implements backup.Job.
func (e Expire) Run(_ context.Context, report func(CatalogUpdate)) error {
	both, err := e.OpenReachable()
	if err != nil {
		return err
	}

	r := both.Repository
	r.keepWAL = e.KeepWAL
	r.restores = e.Restores
	r.gaps = e.Gaps
	err = cmp.Or(r.StoreVerdicts(e.Checked), r.markSuspects(e.Suspicions), r.checkUncontested())
	if err == nil {
		err = r.expire(e.Policy, time.Now(), e.Unusable...)
	}
	return r.ReportCatalog(report, Summary{}, err)
}

// Delete is the job that deletes a logical backup, or a base backup and the WAL that only it needs.
type Delete struct {
	Location
	Backup  string    `json:"backup"`            // ID
	KeepWAL model.LSN `json:"keepWAL,omitempty"` // see Expire
}

// Name implements backup.Job.
func (Delete) Name() string { return "delete" }

// Run implements backup.Job.
func (d Delete) Run(_ context.Context, report func(CatalogUpdate)) error {
	both, err := d.OpenReachable()
	if err != nil {
		return err
	}

	r := both.Repository
	if model.IsDumpID(d.Backup) {
		err = r.removeDump(d.Backup)
		return r.reportDumps(report, Summary{}, err)
	}
	r.keepWAL = d.KeepWAL
	err = r.checkUncontested()
	if err == nil {
		err = r.remove(d.Backup)
	}
	return r.ReportCatalog(report, Summary{}, err)
}

// Summary returns the ID, size and damage of the backup, for the result of a job that has read it.
func (r Record) Summary() Summary { return Summary{Backup: r.ID, Size: r.Size, Damage: r.Damage} }
