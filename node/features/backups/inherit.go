package backups

import (
	"fmt"
	"slices"
	"time"

	"github.com/pgctl/pgctl/backup/repository"
	"github.com/pgctl/pgctl/model"
)

// latestDoubt returns the most recent reason for which the next backup should inherit no block. What is wrong with a
// backup, or was wrong with an instance unnoticed, may have been passed on to all later backups.
func latestDoubt(s model.BackupState, instances []model.Instance) (latest repository.Doubt) {
	note := func(until time.Time, reason string) {
		if until.After(latest.Until) {
			latest = repository.Doubt{Until: until, Reason: reason}
		}
	}

	for _, b := range s.Backups {
		if b.Checked.Bad() {
			note(repository.Began(b.ID), "backup "+b.ID+" has failed a drill or restore")
		}
		if slices.ContainsFunc(s.Gaps, func(gap model.ArchiveGap) bool { return gap.Until > b.Start }) {
			note(repository.Began(b.ID), "the WAL archive has a gap after backup "+b.ID)
		}
	}

	for _, i := range instances {
		if s := i.Scrub; s != nil && (s.Damage != "" || s.Dispute != "" || s.Repairs > 0) {
			note(s.Finished, "a fault was found in "+i.Name)
		}
	}
	return latest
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
