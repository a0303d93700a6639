package backups

import (
	"cmp"
	"slices"
	"time"

	"github.com/pgctl/pgctl/internal/clock"
	"github.com/pgctl/pgctl/model"
)

// maxPending bounds the samples that wait while archiving fails.
const maxPending = 1000

// sample is a recovery point of a primary, whose WAL may not be archived yet.
type sample struct {
	model.RecoveryPoint
	snapshot string        // pg_current_snapshot(), which changes whenever a transaction that has written ends
	taken    time.Duration // since boot
	flush    uint64        // the store index whose flush it answers, or 0
}

// progress derives the end of an archive from samples of the primary, and from how far its WAL is verified. WAL
// positions alone would not do: an idle primary writes records that it never archives.
type progress struct {
	archived model.RecoveryPoint
	flushed  uint64
	pending  []sample // oldest first, at most one for each segment
	snapshot string   // of the last sample
}

// add takes a sample. If no transaction has ended since the last one, that one's LSN holds for the new time too, but
// the time stands still while archiving is failing.
func (p *progress) add(s sample, segmentSize model.LSN, failing bool) {
	n := len(p.pending)
	idle := s.snapshot == p.snapshot && s.flush == 0
	p.snapshot = s.snapshot

	switch {
	case idle && failing:
	case idle && n == 0:
		p.archived.Time = s.Time
	case idle:
		p.pending[n-1].Time = s.Time
	case n >= maxPending || (n > 0 && (p.pending[n-1].LSN-1)/segmentSize == (s.LSN-1)/segmentSize):
		s.taken = p.pending[n-1].taken
		s.flush = max(s.flush, p.pending[n-1].flush)
		p.pending[n-1] = s
	default:
		p.pending = append(p.pending, s)
	}
}

// awaits reports whether a sample is waiting for nothing but the WAL before lsn.
func (p *progress) awaits(lsn model.LSN) bool { return len(p.pending) > 0 && p.pending[0].LSN <= lsn }

// advance takes the news that all WAL before lsn is in the repository.
func (p *progress) advance(lsn model.LSN) {
	for p.awaits(lsn) {
		p.archived = p.pending[0].RecoveryPoint
		p.flushed = max(p.flushed, p.pending[0].flush)
		p.pending = p.pending[1:]
	}
}

// flushing returns the highest store index whose flush has begun.
func (p *progress) flushing() uint64 {
	index := p.flushed
	for _, s := range p.pending {
		index = max(index, s.flush)
	}
	return index
}

// isLater reports whether a is a later recovery point than b, on the same history.
func isLater(a, b model.RecoveryPoint) bool {
	return a.LSN > b.LSN || (a.LSN == b.LSN && a.Time.After(b.Time))
}

// onHistory returns p, or the zero value if a failover has discarded its WAL.
func onHistory(p model.RecoveryPoint, h model.TimelineHistory) model.RecoveryPoint {
	if end, known := h.EndOf(p.Timeline); !known || p.LSN > end {
		return model.RecoveryPoint{}
	}
	return p
}

// newDamage returns the gaps and the unusable backups in found that known does not have.
func newDamage(known, found model.Series) (gaps []model.ArchiveGap, backups []model.BaseBackup) {
	for _, gap := range found.Gaps {
		if !slices.ContainsFunc(known.Gaps, func(k model.ArchiveGap) bool { return k.From == gap.From }) {
			gaps = append(gaps, gap)
		}
	}

	for _, b := range found.Backups {
		same := func(k model.BaseBackup) bool { return k.ID == b.ID && k.Unusable != "" }
		if b.Unusable != "" && !slices.ContainsFunc(known.Backups, same) {
			backups = append(backups, b)
		}
	}
	return gaps, backups
}

// keepDamage returns a list of backups from the repository, with what checks have found out about them. A backup whose
// record cannot be read keeps its known description, and is left out without one.
func keepDamage(listed, known []model.BaseBackup) (all []model.BaseBackup) {
	byID := map[string]model.BaseBackup{}
	for _, k := range known {
		byID[k.ID] = k
	}

	for _, b := range listed {
		k, isKnown := byID[b.ID]
		next := k
		switch {
		case k.Unusable != "":
		case b.Unusable == "":
			next = b
		case isKnown:
			next.Unusable = b.Unusable
		default:
			continue
		}

		next.Detached = k.Detached || b.Detached
		next.Checked = k.Checked.Or(b.Checked)
		next.Suspicion = cmp.Or(k.Suspicion, b.Suspicion)
		next.RestoreFailed = clock.Later(k.RestoreFailed, b.RestoreFailed)
		all = append(all, next)
	}
	return all
}

func backupIDs(backups []model.BaseBackup) (ids []string) {
	for _, b := range backups {
		ids = append(ids, b.ID)
	}
	return ids
}
