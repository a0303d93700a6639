package model

import (
	"slices"
	"time"
)

// Usable returns the backups of s that are not bad, oldest first.
func (s Series) Usable() []BaseBackup {
	return slices.DeleteFunc(slices.Clone(s.Backups), func(b BaseBackup) bool { return b.Verdict().Bad() })
}

// LastProven returns the newest backup of s that is proven, or false.
func (s Series) LastProven() (BaseBackup, bool) {
	for _, b := range slices.Backward(s.Backups) {
		if b.Verdict().Proven() {
			return b, true
		}
	}
	return BaseBackup{}, false
}

// endsBy reports whether b has ended at the target. Given an earlier time, PostgreSQL may return later data without a
// word.
func (b BaseBackup) endsBy(target Clone) bool {
	return (target.Time.IsZero() || !b.Finished.After(target.Time)) && (target.LSN == 0 || b.End <= target.LSN)
}

// Leads reports whether nothing is known to keep a recovery from b from reaching target: b is not bad, has ended by
// then, and no gap lies between them. Windows has the targets to which a backup leads, up to the end of the archive.
func (s Series) Leads(b BaseBackup, target Clone) bool {
	if b.Verdict().Bad() || b.Detached || !b.endsBy(target) {
		return false
	}
	gap := s.gapAfter(b)
	return gap < 0 || (target.HasTarget() && RecoveryWindow{End: s.Gaps[gap].After}.Covers(target))
}

// Choose returns the index of the backup from which to restore target. That is the one that target names, even if it
// is bad, or else the best that Leads there; see Trust.Compare. The newest before a gap is the last resort, since the
// WAL may be back. It returns CodeRefused if all are bad or end too late.
func (s Series) Choose(target Clone) (int, error) {
	trust := Judge(s.Backups)
	best, beforeGap := -1, -1
	for i, b := range s.Backups {
		switch {
		case !b.endsBy(target):
		case b.ID == target.Backup && b.ID != "":
			return i, nil
		case target.Backup != "" || b.Verdict().Bad() || b.Detached:
		case !s.Leads(b, target):
			beforeGap = i
		case best < 0 || trust[i].Compare(trust[best], i-best) < 0:
			best = i
		}
	}

	switch {
	case best >= 0:
		return best, nil
	case beforeGap >= 0:
		return beforeGap, nil
	}
	return 0, s.refusal(target)
}

// refusal returns why no backup can be chosen for target.
func (s Series) refusal(target Clone) error {
	if err := s.CheckNotBad(target); err != nil {
		return err
	}

	for _, b := range s.Backups {
		if b.ID == target.Backup || (target.Backup == "" && !b.Verdict().Bad() && !b.Detached) {
			return Errorf(CodeRefused, "the target precedes the recovery window of %s, which begins at %s (LSN %s)",
				target.Cluster, b.WindowStart().Format(time.RFC3339), b.End)
		}
	}
	return Errorf(CodeRefused, "cluster %s has no usable backup", target.Cluster).
		WithHint("after a restore or upgrade, its first one takes a moment; see pgctl operation list %s", target.Cluster)
}

// CheckNotBad explains a target that cannot be restored: it returns CodeRefused if a backup would lead there, had it
// not failed a drill or restore.
func (s Series) CheckNotBad(target Clone) error {
	for _, b := range slices.Backward(s.Backups) {
		v := b.Checked
		b.Checked = Verdict{}
		if v.Bad() && target.Backup == "" && s.Leads(b, target) {
			return Errorf(CodeRefused, "backup %s of %s is bad, and no other reaches the target: %s",
				b.ID, target.Cluster, v.Reason).WithHint("to try it all the same, add --backup %s", b.ID)
		}
	}
	return nil
}
