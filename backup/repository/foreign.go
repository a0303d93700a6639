package repository

import (
	"cmp"
	"crypto/sha256"
	"errors"
	"fmt"
	"io/fs"
	"path"
	"slices"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/postgres/archive"
	"github.com/pgctl/pgctl/postgres/wal"
)

// countedWAL is how many bytes of a branch are read to count its commits.
const countedWAL = 256 << 20

// contestedMark is an empty file that a series has while one of its writers knows of another. The other may not, and
// its retention would delete the backups of both.
const contestedMark = "contested/mark"

// markContested creates or removes the contestedMark.
func (r *Repository) markContested(contested bool) error {
	if !contested {
		return r.Delete(contestedMark)
	}
	if err := r.write(contestedMark, nil); !errors.Is(err, fs.ErrExist) {
		return err
	}
	return nil
}

// checkUncontested returns CodeRefused if the series has the contestedMark.
func (r *Repository) checkUncontested() error {
	names, err := r.List(path.Dir(contestedMark))
	if err != nil || len(names) == 0 {
		return err
	}
	return model.Errorf(model.CodeRefused, "nothing is deleted while %s/%s says that the series has two writers",
		r.path, contestedMark).WithReasons(model.ErrSecondWriter)
}

// survey is what a second writer has left in a series.
type survey struct {
	archive.Foreign
	writer   archive.Writer
	own      []Record // the backups that are the writer's, oldest first
	branches []branch // the highest timeline first
}

// branch is one history among foreign files. Several may share a file.
type branch struct {
	history model.TimelineHistory // in the form of archive.LatestHistory
	keys    []string              // of its foreign WAL files, sorted
	backups []Record              // that were taken on it, oldest first
}

// survey compares the repository with its writer. known has the backups that the store lists. It lists files through s.
func (r *Repository) survey(s archive.Store, writer archive.Writer, known []model.BaseBackup) (survey, error) {
	unknown, err := r.unknownRecords(s, known)
	if err != nil {
		return survey{}, err
	}

	// No failover of this cluster explains a backup that it has never heard of.
	var suspects []model.Timeline
	for _, b := range unknown {
		if !InHistory(b.BaseBackup, writer.History) {
			suspects = append(suspects, b.Timeline)
		}
	}

	found := survey{writer: writer}
	found.Foreign, err = writer.FindForeign(s, 0, suspects)
	if err != nil || len(found.Keys) == 0 {
		return found, err
	}

	records, err := r.Records()
	if err != nil && model.CodeOf(err) != model.CodeRefused { // which means that none can be read
		return found, err
	}
	return found, found.divide(r, records)
}

// unknownRecords returns the readable backups in the catalog that are not among known, and that follow its first.
func (r *Repository) unknownRecords(s archive.Store, known []model.BaseBackup) (unknown []Record, err error) {
	names, err := s.List(catalogDir)
	if err != nil {
		return nil, err
	}

	for _, name := range names {
		id := newestID([]string{name})
		isKnown := slices.ContainsFunc(known, func(b model.BaseBackup) bool { return b.ID == id })
		if isKnown || (len(known) > 0 && id < known[0].ID) {
			continue
		}

		b, err := r.record(id)
		if errors.Is(err, fs.ErrNotExist) || errors.Is(err, fs.ErrPermission) || model.CodeOf(err) == model.CodeRefused {
			continue
		}
		if err != nil {
			return nil, err
		}
		unknown = append(unknown, b)
	}
	return unknown, nil
}

// divide assigns the foreign files and the backups to branches.
func (s *survey) divide(r *Repository, records []Record) error {
	var foreign []Record
	for _, b := range records {
		if InHistory(b.BaseBackup, s.Trusted) {
			s.own = append(s.own, b)
		} else {
			foreign = append(foreign, b)
		}
	}

	for rest := slices.Clone(s.Keys); len(rest) > 0; {
		history, err := s.historyOf(r, fileOf(rest[len(rest)-1]).Timeline)
		if err != nil {
			return err
		}

		next := branch{history: history}
		trusted := model.TrustedWAL{History: history, SegmentSize: s.writer.SegmentSize}
		for _, key := range s.Keys {
			if archive.IsTrusted(key, trusted) {
				next.keys = append(next.keys, key)
			}
		}
		for _, b := range foreign {
			if InHistory(b.BaseBackup, history) {
				next.backups = append(next.backups, b)
			}
		}

		s.branches = append(s.branches, next)
		rest = slices.DeleteFunc(rest, func(key string) bool { return archive.IsTrusted(key, trusted) })
	}
	return nil
}

func fileOf(key string) wal.File { return wal.ParseName(path.Base(key)) }

// historyOf returns the history of a timeline with foreign files. If that is unreadable, it assumes the writer's.
func (s *survey) historyOf(r *Repository, timeline model.Timeline) (model.TimelineHistory, error) {
	history, err := archive.HistoryOf(r, timeline)
	if !errors.Is(err, fs.ErrNotExist) && model.CodeOf(err) != model.CodeRefused {
		return history, err
	}

	ancestors := slices.DeleteFunc(slices.Clone(s.writer.History), func(t model.TimelineSwitch) bool {
		return t.Timeline >= timeline || t.End == archive.OpenEnded
	})
	return append(ancestors, model.TimelineSwitch{Timeline: timeline, End: archive.OpenEnded}), nil
}

// fork returns the last position that a branch is known to share with the writer.
func (s *survey) fork(b branch) model.Position {
	own := s.writer.History
	if !slices.Equal(s.Trusted, own) {
		own = slices.Clone(s.Trusted)
		own[len(own)-1].End = cmp.Or(s.Diverges, own.Parent().End)
	}

	var fork model.Position
	for i, t := range b.history {
		if i == len(own) || t.Timeline != own[i].Timeline {
			break
		}
		fork = model.Position{Timeline: t.Timeline, LSN: min(t.End, own[i].End)}
		if t.End != own[i].End {
			break
		}
	}
	return fork
}

// describe returns the findings for the store, or nil if there are none. It reads the WAL unless known, which may be
// nil, describes the same files.
func (s *survey) describe(r *Repository, known *model.ForeignWAL) (*model.ForeignWAL, error) {
	if len(s.branches) == 0 {
		return nil, nil
	}

	digest := sha256.New()
	fmt.Fprint(digest, s.Keys, s.writer.History, s.Accepted)
	for _, b := range s.branches {
		fmt.Fprint(digest, recordIDs(b.backups))
	}
	found := &model.ForeignWAL{
		Trusted:  model.TrustedWAL{History: s.Trusted, SegmentSize: s.writer.SegmentSize},
		Accepted: s.Accepted,
		Digest:   fmt.Sprintf("%.8x", digest.Sum(nil)),
	}
	if known != nil && known.Digest == found.Digest {
		return known, nil
	}

	for _, b := range s.branches {
		described, err := s.describeBranch(r, b)
		if err != nil {
			return nil, err
		}
		found.Branches = append(found.Branches, described)
	}
	return found, nil
}

// describeBranch reads the beginning and the end of a branch. Gaps and damage only make the description poorer.
func (s *survey) describeBranch(r *Repository, b branch) (model.Branch, error) {
	isFlaw := func(err error) bool {
		return model.CodeOf(err) == model.CodeNotFound || model.CodeOf(err) == model.CodeRefused
	}

	described := model.Branch{Fork: s.fork(b), Backups: recordIDs(b.backups)}
	archived := archive.WAL{Store: r, History: b.history, SegmentSize: s.writer.SegmentSize}
	from, err := s.writer.SharedUntil(archived, described.Fork.LSN)
	if err != nil {
		return described, err
	}
	described.Fork.LSN = from
	described.End = model.Position{Timeline: b.history.Parent().Timeline, LSN: from}

	to, err := archived.End()
	if err != nil || to <= from {
		return described, err
	}

	for record, err := range archived.Records(from, min(to, from+countedWAL)) {
		if err != nil && !isFlaw(err) {
			return described, err
		}
		if err != nil {
			break
		}
		if _, isCommit := record.Stamp(); isCommit && record.End > from {
			described.Commits++
		}
	}

	end, err := archived.LastRecordEnd(to)
	if err != nil && !isFlaw(err) {
		return described, err
	}
	described.End.LSN = max(from, end)

	last, err := archived.LastCommit(from, to)
	if err != nil && !isFlaw(err) {
		return described, err
	}
	if last.LSN > from {
		described.LastCommit = last.Time.UTC()
		described.Commits = max(described.Commits, 1)
	}
	return described, nil
}

func recordIDs(records []Record) (ids []string) {
	for _, b := range records {
		ids = append(ids, b.ID)
	}
	return ids
}
