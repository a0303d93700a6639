package backups

import (
	"fmt"
	"slices"
	"time"

	"github.com/pgctl/pgctl/backup/repository"
	"github.com/pgctl/pgctl/model"
)

// latestDoubt returns the most recent reason for which the next backup, which reads the data directory from, should
// inherit no block. What is wrong with a backup may have been passed on to all later ones.
func latestDoubt(s model.BackupState, from model.Incarnation, now time.Time) (latest repository.Doubt) {
	note := func(until time.Time, reason string) {
		if until.After(latest.Until) {
			latest = repository.Doubt{Until: until, Reason: reason}
		}
	}

	for _, b := range s.Backups {
		if b.Checked.Bad() {
			note(repository.Began(b.ID), "backup "+b.ID+" has failed a drill or restore")
		}
		if !b.Suspicion.IsZero() {
			note(repository.Began(b.ID), "a fault was found in a source of backup "+b.ID)
		}
		if slices.ContainsFunc(s.Gaps, func(gap model.ArchiveGap) bool { return gap.Until > b.Start }) {
			note(repository.Began(b.ID), "the WAL archive has a gap after backup "+b.ID)
		}
	}

	if s.CanReplaceSuspect(from, now) {
		newest := s.Backups[len(s.Backups)-1].ID
		note(repository.Began(newest), "backup "+newest+" is suspect")
	}
	return latest
}

// withLineage returns a request with what the store knows about the blocks that it could inherit.
func withLineage(request repository.Create, r model.ClusterRepository, instances []model.Instance) repository.Create {
	if all := r.State.Backups; len(all) > 0 && all[len(all)-1].Checked.Bad() {
		request.Full = true
	}
	if b, ok := r.Series().LastProven(); ok {
		request.Proven = b.ID
	}
	for _, i := range instances {
		request.Present = append(request.Present, i.Incarnation)
	}
	request.Doubt = latestDoubt(r.State, request.Incarnation, time.Now())
	return request
}

// describeReading returns the end of a sentence about a base backup, or "" if it is not in the catalog.
func describeReading(catalog []model.BaseBackup, id string) string {
	at := slices.IndexFunc(catalog, func(b model.BaseBackup) bool { return b.ID == id })
	if at < 0 {
		return ""
	}

	b := catalog[at]
	if b.FullReadReason != "" {
		return fmt.Sprintf("; read all %s, because %s", model.FormatBytes(b.Size), b.FullReadReason)
	}
	return fmt.Sprintf("; read %s of %s", model.FormatBytes(b.Read), model.FormatBytes(b.Size))
}
