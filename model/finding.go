package model

import (
	"regexp"
	"slices"
)

// BackupFinding is what a drill or restore has found out about a backup.
type BackupFinding struct {
	Backup string `json:"backup"` // ID
	// File is the file of the repository that is missing or damaged. It is empty if the verdict is on the restored data.
	File string `json:"file,omitempty"`
	Verdict
}

// Apply returns b with the finding, or false if that is about another backup or is no news. A bad file makes the backup
// unusable until a check of the repository can read it.
func (f BackupFinding) Apply(b BaseBackup) (BaseBackup, bool) {
	switch {
	case b.ID != f.Backup, !f.At.After(b.Checked.At), f.File != "" && !f.At.After(b.RestoreFailed):
		return b, false
	case f.File == "":
		b.Checked = f.Verdict
	default:
		b.Unusable = f.Reason
		b.BadFile = f.File
		b.RestoreFailed = f.At
	}
	return b, true
}

// RestoreFindings is what a drill or restore has found wrong in its repositories. One that has succeeded with an
// earlier backup has findings too.
type RestoreFindings struct {
	// BadBackups are the backups that it has tried and found bad, in that order.
	BadBackups []BackupFinding `json:"badBackups,omitempty"`
	// DamagedFiles are the files at which it has failed, as paths below the cluster's directory in the repository.
	DamagedFiles []string `json:"damagedFiles,omitempty"`
}

// IsZero reports whether nothing was found.
func (f RestoreFindings) IsZero() bool { return len(f.BadBackups) == 0 && len(f.DamagedFiles) == 0 }

// Equal reports whether f and o have the same findings in the same order.
func (f RestoreFindings) Equal(o RestoreFindings) bool {
	return slices.Equal(f.BadBackups, o.BadBackups) && slices.Equal(f.DamagedFiles, o.DamagedFiles)
}

var (
	foundBackupPattern = regexp.MustCompile(`^\w+$`)
	foundFilePattern   = regexp.MustCompile(`^[\w-]+/\w[\w.]*$`)
)

// Bounded returns the first few findings that are well formed, with shortened reasons. It is for findings that a job or
// another host supplies, which must neither name a file outside the repository nor pass a backup as proven.
func (f RestoreFindings) Bounded() (bounded RestoreFindings) {
	const (
		maxFindings = 6 // a restore tries three backups in each of two repositories
		maxName     = 100
	)
	isBackup := func(id string) bool { return len(id) <= maxName && foundBackupPattern.MatchString(id) }
	isFile := func(name string) bool { return len(name) <= maxName && foundFilePattern.MatchString(name) }

	for _, b := range f.BadBackups[:min(len(f.BadBackups), maxFindings)] {
		b.Verdict = Verdict{At: b.At.UTC(), Reason: clip(b.Reason, 250)}
		_, timeErr := b.At.MarshalJSON()
		if b.Bad() && timeErr == nil && isBackup(b.Backup) && (b.File == "" || isFile(b.File)) {
			bounded.BadBackups = append(bounded.BadBackups, b)
		}
	}
	for _, name := range f.DamagedFiles[:min(len(f.DamagedFiles), maxFindings)] {
		if isFile(name) {
			bounded.DamagedFiles = append(bounded.DamagedFiles, name)
		}
	}
	return bounded
}
