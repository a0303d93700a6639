package ha

import (
	"cmp"

	"github.com/pgctl/pgctl/model"
)

// checkOldPrimaryFenced rejects a failover with data loss unless the old primary is known to have stopped.
// Without a quorum of promises nothing keeps it from acknowledging commits, and the operator accepted the
// loss of past commits, not of future ones.
func checkOldPrimaryFenced(v View) *model.Error {
	l, r := v.Leadership, v.Request
	incarnation := cmp.Or(l.Primary, l.Rule.Primary)
	if !r.AllowDataLoss || r.OldPrimaryIsDead || r.To == incarnation || oldPrimaryStopped(v) {
		return nil
	}
	old := v.member(incarnation)
	if old != nil && old.inContact() && (old.Report.State == Down || old.Report.State == Absent) {
		return nil
	}
	recruits, _ := recruitsOf(v)
	if l.Mode == model.Lease && v.LeaseAge > LeaseDuration+LeaseMargin && failsafeRemaining(recruits, l.Mode) <= 0 {
		return nil
	}
	return model.Errorf(model.CodeRefused,
		"cannot confirm that %s has stopped: it may keep acknowledging commits that would be lost",
		v.nameOf(incarnation)).
		WithHint("stop it, or pass --old-primary-is-dead if you are certain that its host is powered off")
}
