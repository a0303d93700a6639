package ha

import (
	"cmp"

	"github.com/pgctl/pgctl/node/model"
)

// checkOldPrimaryFenced says why a failover that accepts loss may not begin, or nil. Without the pledges of enough
// members nothing keeps the old leader from acknowledging, so it must be known to have stopped: what it
// acknowledges after another one leads is lost as well, and nobody accepted that.
func checkOldPrimaryFenced(v View) *model.Error {
	l, r := v.Leadership, v.Request
	incarnation := cmp.Or(l.Primary, l.Rule.Primary)
	if !r.Lossy || r.OldDead || r.To == incarnation || oldPrimaryStopped(v) {
		return nil
	}
	old := v.member(incarnation)
	if old != nil && old.inContact() && (old.Report.State == Down || old.Report.State == Absent) {
		return nil
	}
	if recruits, _ := recruitsOf(v); l.Mode == model.Lease && v.LeaseAge > LeaseTime+LeaseMargin && failsafeRemaining(recruits, l.Mode) <= 0 {
		return nil
	}
	return model.Errorf(model.CodeRefused, "%s is not known to have stopped: it may go on acknowledging commits that nobody will see",
		v.nameOf(incarnation)).
		WithHint("stop it; or, if it is dead for certain, its power off, say: --old-leader-is-dead")
}
