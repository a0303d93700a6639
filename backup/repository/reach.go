package repository

import (
	"slices"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/postgres/archive"
)

// WAL returns the WAL along the latest history in the repository. It fails if there is no backup.
func (r *Repository) WAL() (archive.WAL, error) {
	all, err := r.Records()
	if err != nil {
		return archive.WAL{}, err
	}
	if len(all) == 0 {
		return archive.WAL{}, model.Errorf(model.CodeNotFound, "the repository has no backup of the cluster")
	}

	trusted := archive.Trusted(r, r.trusted)
	history, err := archive.LatestHistory(trusted)
	return archive.WAL{Store: trusted, History: history, SegmentSize: all[0].SegmentSize}, err
}

// Reach returns the time and the end of the last commit in the repository, where a restore without a target ends. It
// is zero if there was none since the oldest backup began. Only the last segments are read, so gaps may precede it. It
// returns CodeNotFound if there is no backup.
func (r *Repository) Reach() (model.RecoveryPoint, error) {
	wal, err := r.WAL()
	if err != nil {
		return model.RecoveryPoint{}, err
	}
	all, err := r.Records()
	if err != nil || len(all) == 0 {
		return model.RecoveryPoint{}, err
	}

	end, err := wal.End()
	if err != nil {
		return model.RecoveryPoint{}, err
	}
	first := max(slices.IndexFunc(all, func(b Record) bool { return !b.Detached }), 0)
	return wal.LastCommit(all[first].Start, end)
}
