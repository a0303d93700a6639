package e2e

import (
	"slices"
	"time"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/model"
)

// inheritanceOperations let a backup read damage that no checksum shows, change the cluster, and back it up again.
func inheritanceOperations() (all []recoveryOperation) {
	changes := []struct {
		name string
		run  func(*recoveryRound)
	}{
		{"an increment", func(r *rr) { r.backUp() }},
		{"a switchover", pgctlStep("switchover NAME --yes")},
		{"a rebuild", (*rr).reinit},
		{"scaling", (*rr).scaleDownAndUp},
	}
	for _, shape := range []damageShape{truncated, zeroed, stale} {
		for _, change := range changes {
			all = append(all, recoveryOperation{
				name: "inherit " + string(shape) + " across " + change.name, weight: 0.3, lure: 2, shrinks: true,
				needs: (*rr).haveStandby, run: func(r *rr) { r.inheritDamage(shape, change.run) },
			})
		}
	}
	return all
}

func (r *recoveryRound) scaleDownAndUp() {
	instances := r.Instances
	r.scale(1)
	eventually(r.t, "the standby is gone", func() (bool, string) {
		left := readDetail(r.t, r.name).Instances
		return len(left) == 1, toJSON(left)
	})
	r.scale(instances)
}

// inheritDamage expects every row from a restore, whether the damaged data directory is scrubbed or gone before that.
func (r *recoveryRound) inheritDamage(shape damageShape, change func(*recoveryRound)) {
	table := r.prepareTable()
	r.backUpAndProve()
	victim := r.damageInstance(shape, table, false)
	if out, err := r.inTurn("create", r.name, "--full"); err != nil {
		r.t.Fatal(out)
	}
	r.noteHeirs(victim)

	change(r)
	r.becomeHealthy()
	r.backUp()
	r.noteHeirs(victim)
	r.mustWrite()
	moment := time.Now()
	r.mustWrite()

	isVictim := func(i api.InstanceDetail) bool { return i.Incarnation == victim.Incarnation }
	if slices.ContainsFunc(readDetail(r.t, r.name).Instances, isVictim) {
		r.repair(victim)
		r.noteHeirs(victim)
		r.clone(moment)
	}
	r.copyLatest()

	// Without a scrub of the victim, only drills can keep later steps from restoring the moments in between.
	for _, b := range r.idleBackups().Backups {
		if slices.Contains(r.harmed, b.ID) && b.Checked.At.IsZero() {
			r.passesDrill(b)
		}
	}
	r.backUpAndProve()
}

// noteHeirs records that the backups which have blocks of an instance may be bad.
func (r *recoveryRound) noteHeirs(victim model.Instance) {
	for _, b := range r.idleBackups().Backups {
		if model.HasSource(b.Sources, victim.Incarnation) && !b.Verdict().Proven() {
			r.harmed = append(r.harmed, b.ID)
		}
	}
}
