package model

import (
	"cmp"
	"slices"
)

// SecondBackup configures a cluster's second repository, which gets all WAL and base backups of its own.
type SecondBackup struct {
	Repository Repository `json:"repository"`
	Schedule   string     `json:"schedule,omitempty"` // empty: that of the first
	Keep       int        `json:"keep,omitempty"`
	KeepDays   int        `json:"keepDays,omitempty"`
}

// For returns c or, if second is set, a copy as which its second repository sees it: that repository, its retention
// and its state take the place of the first's. So all that handles one repository handles both. The copy must not be
// stored.
func (c *Cluster) For(second bool) *Cluster {
	if !second || c.IsSecond() {
		return c
	}

	view := *c
	own := c.Spec.Backup.Second
	b := &view.Spec.Backup
	b.Repository = own.Repository
	b.Schedule = cmp.Or(own.Schedule, b.Schedule)
	b.Keep = own.Keep
	b.KeepDays = own.KeepDays
	b.Second = SecondBackup{}

	view.Status.Data.Backups = cmp.Or(c.Status.Data.SecondBackups, &BackupState{Second: true})
	view.Status.Data.SecondBackups = nil
	return &view
}

// IsSecond reports whether c is the copy for a second repository; see For.
func (c *Cluster) IsSecond() bool { return c.BackupState().Second }

// Repositories returns the results of For that have a repository.
func (c *Cluster) Repositories() (views []*Cluster) {
	if c.Spec.Backup.Enabled() {
		views = append(views, c)
	}
	if c.Spec.Backup.Second.Repository.URL != "" {
		views = append(views, c.For(true))
	}
	return views
}

// At returns the one of Repositories that is in the same place as r, or nil.
func (c *Cluster) At(r Repository) *Cluster {
	for _, view := range c.Repositories() {
		if view.Spec.Backup.Repository.SameLocation(r) {
			return view
		}
	}
	return nil
}

// SetBackupState replaces the state of the repository that state.Second names.
func (c *Cluster) SetBackupState(state BackupState) {
	switch {
	case !state.Second:
		c.Status.Data.Backups = &state
	case c.Spec.Backup.Second.Repository.URL == "":
		c.Status.Data.SecondBackups = nil
	default:
		c.Status.Data.SecondBackups = &state
	}
}

// HasBackups reports whether a repository of the cluster has a base backup of its current data.
func (c *Cluster) HasBackups() bool {
	return slices.ContainsFunc(c.Repositories(), func(view *Cluster) bool { return len(view.BackupState().Backups) > 0 })
}

// Flushed returns the highest BackupState.Flushed among the repositories whose newest backup leads to the present. If
// there is none, it returns that of the first.
func (c *Cluster) Flushed() uint64 {
	var flushed []uint64
	for _, view := range c.Repositories() {
		if s := view.Series(""); len(s.Backups) > 0 && s.Broken() == "" {
			flushed = append(flushed, view.BackupState().Flushed)
		}
	}
	if flushed == nil {
		return c.BackupState().Flushed
	}
	return slices.Max(flushed)
}

// SeriesEntries returns the results of SeriesEntry for all repositories.
func (c *Cluster) SeriesEntries(systemID string) (all []SeriesEntry) {
	for _, view := range c.Repositories() {
		if e, ok := view.SeriesEntry(systemID); ok {
			all = append(all, e)
		}
	}
	return all
}

// Mirrors reports whether e and other are the two repositories of the same data, and have got the same WAL.
func (e SeriesEntry) Mirrors(other SeriesEntry) bool {
	return e.Second != other.Second && e.UID == other.UID && e.Ended.Equal(other.Ended)
}
