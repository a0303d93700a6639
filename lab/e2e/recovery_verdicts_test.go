package e2e

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/lab/harness"
	"github.com/pgctl/pgctl/model"
)

// fewBackups is how many backups the recovery test keeps once it has limited the retention.
const fewBackups = 2

// backupsBySeries returns the backups of the current series in the first repository, and then those of earlier ones.
func backupsBySeries(list api.Backups) [][]model.BaseBackup {
	all := [][]model.BaseBackup{list.Backups}
	for _, series := range list.Earlier {
		all = append(all, series.Backups)
	}
	return all
}

// retainedFrom returns the time from which the expiry of backups explains no loss of a restorable moment.
func retainedFrom(list api.Backups) (from time.Time) {
	for _, backups := range backupsBySeries(list) {
		oldest := slices.IndexFunc(backups, func(b model.BaseBackup) bool { return !b.Detached && !b.Verdict().Bad() })
		if oldest >= 0 && backups[oldest].WindowStart().After(from) {
			from = backups[oldest].WindowStart()
		}
	}
	return from
}

func (r *recoveryRound) limitRetention() {
	if r.awaitBackups(1); !r.expiring {
		r.expiring = true
		r.apply()
	}
}

// expire takes as many backups as are kept. Those must stay, and the others go unless there is a reason to hold them.
func (r *recoveryRound) expire() {
	var taken []string
	for range fewBackups {
		r.mustWrite()
		r.idleBackups()
		pgctlStep("backup create NAME")(r)
		taken = append(taken, r.newestBackup().ID)
	}
	if r.disturbed { // a backup may have been repeated, or its expiry may have failed
		return
	}

	drilled := r.hasDrilled()
	eventually(r.t, "the newest backups are kept, and no others", func() (bool, string) {
		var left []string
		for _, b := range r.idleBackups().Backups {
			if slices.Contains(taken, b.ID) || (!b.Keep && !drilled) {
				left = append(left, b.ID)
			}
		}
		return slices.Equal(left, taken), fmt.Sprintf("WRONG RETENTION: %v are left after taking %v", left, taken)
	})
}

func (r *recoveryRound) hasDrilled() bool {
	return slices.ContainsFunc(getJSON[[]model.Operation](r.t, "operation", "list"), func(op model.Operation) bool {
		return op.Cluster == r.name && op.Kind == model.OpDrill
	})
}

// idleBackups waits until there is no work on the cluster's backups, and returns them.
func (r *recoveryRound) idleBackups() (list api.Backups) {
	r.t.Helper()
	eventually(r.t, "the work on backups has ended", func() (bool, string) {
		list = readBackups(r.t, r.name)
		return list.Operations == nil, toJSON(list.Operations)
	})
	return list
}

func (r *recoveryRound) newestBackup() model.BaseBackup {
	r.t.Helper()
	r.awaitBackups(1)
	backups := r.idleBackups().Backups
	return backups[len(backups)-1]
}

// inTurn runs pgctl backup and waits for its operation, after any that pgctl has started by itself.
func (r *recoveryRound) inTurn(args ...string) (out string, err error) {
	r.t.Helper()
	eventually(r.t, "no other operation is in the way", func() (bool, string) {
		r.idleBackups()
		out, err = runCLI("", slices.Concat([]string{"backup"}, args, []string{operationTimeout})...)
		return err == nil || !strings.Contains(out, "cannot start the"), out
	})
	if err != nil {
		r.logf("pgctl backup %s has failed: %s", args[0], lastLines(strings.TrimSpace(out), 2))
	}
	return out, err
}

// backUp returns a new backup. An attempt may fail because it finds damage.
func (r *recoveryRound) backUp() model.BaseBackup {
	r.t.Helper()
	eventually(r.t, "a backup succeeds", func() (bool, string) {
		out, err := r.inTurn("create", r.name)
		return err == nil, out
	})
	return r.newestBackup()
}

func (r *recoveryRound) passesDrill(b model.BaseBackup) bool {
	r.t.Helper()
	_, err := r.inTurn("verify", r.name, b.ID)
	return err == nil
}

// backUpAndProve takes a backup, which must pass its drill.
func (r *recoveryRound) backUpAndProve() {
	r.t.Helper()
	if b := r.backUp(); !r.passesDrill(b) {
		r.t.Fatalf("BAD BACKUP: %s has succeeded, but fails its drill", b.ID)
	}
}

// checkVerdicts checks that pgctl calls nothing bad or damaged that the test has left alone. During a fault, a backup
// may be unusable for a while.
func (r *recoveryRound) checkVerdicts() {
	findings := []model.EventKind{model.EventBackupUnusable, model.EventBackupDamaged, model.EventBackupRepaired}
	for _, e := range events(r.t, r.name) {
		falseDamage := e.Kind == model.EventDataDamaged && !slices.Contains(r.harmed, e.Instance)
		if falseDamage || (slices.Contains(findings, e.Kind) && !r.disturbed && r.harmed == nil) {
			r.t.Fatalf("FALSE VERDICT: %s; the test has damaged only %v", e.Message, r.harmed)
		}
	}

	err := harness.Poll(r.t.Context(), waitTimeout/2, "right verdicts", func(context.Context) error {
		list, err := tryJSON[api.Backups]("backup", "list", r.name)
		backups := slices.Concat(backupsBySeries(list)...)
		if list.SecondRepository != nil {
			backups = append(backups, list.SecondRepository.Backups...)
		}
		for _, b := range backups {
			discarded := r.disturbed && strings.Contains(b.Unusable, "failover")
			if b.Verdict().Bad() && !discarded && !slices.Contains(r.harmed, b.ID) {
				return fmt.Errorf("backup %s is %s", b.ID, b.Verdict())
			}
		}
		return err
	})
	if err != nil {
		r.t.Fatalf("FALSE VERDICT: %v; the test has damaged only %v", err, r.harmed)
	}
}
