package restore

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"

	"github.com/pgctl/pgctl/backup/datacopy"
	"github.com/pgctl/pgctl/model"
)

// restorer makes the attempts of a job that reads backups, and decides after each whether another is worthwhile.
type restorer struct {
	workspace
	criteria
	partial bool // the job leaves out most databases

	// What the attempts have found out:
	findings   badBackups
	incomplete *incompleteBackup // see lastResort
	warning    string            // about the backup of the last, if that is suspect
	bad        string            // the same, if an earlier check has found its data wrong
	detour     string            // why the other repository was used
	unread     error             // why a repository that may have later WAL was not read

	head      *headStart // that the next attempt may continue
	previews  bool       // a head start is checked
	previewed string     // the ID of the backup whose head start has been
}

// incompleteBackup is the first that a restore has given up because of lost blocks.
type incompleteBackup struct {
	from source
	id   string
}

// attempt is one pass through the steps of a restore, with one source. It is never used again.
type attempt struct {
	workspace
	chooser chooser
	losses  lossPolicy

	// Its results, besides those of the job:
	findings   badBackups // on bad packs that it could not record
	lostBlocks bool       // no intact copy of some blocks of the chosen backup was found
	recovered  bool       // what can still fail has nothing to do with the repository
}

// steps is what a job does in each attempt.
type steps func(*attempt) error

// outcome is how a number of attempts have ended.
type outcome struct {
	err       error
	recovered bool // see attempt; no other may follow
}

// newAttempt returns one that must be passed to try.
func (j *restorer) newAttempt(from source) *attempt {
	w := j.workspace
	w.spool = newSpool(filepath.Join(w.dir, datacopy.SpoolDir))
	return &attempt{workspace: w, chooser: chooser{criteria: j.criteria, from: from, findings: j.findings, workspace: w}}
}

// prepare plans the recovery, and removes what an earlier attempt has left in its way.
func (a *attempt) prepare(ctx context.Context) (route, error) {
	r, err := a.chooser.plan(ctx)
	if err != nil {
		return r, err
	}
	return r, a.clearRelocated(r.stop.Edits)
}

// try carries out an attempt, and keeps what that has found out about its backup.
func (j *restorer) try(a *attempt, restore steps) error {
	err := restore(a)
	_ = a.spool.close() // a recovery has done so before it has synced its files

	j.findings = append(j.findings, a.findings...)
	j.warning = ""
	if trust := a.chooser.trust; trust.Suspect() {
		j.warning = "backup " + a.chooser.chosen.ID + " is " + trust.String()
	}
	j.bad = ""
	if b := a.chooser.chosen; b.Checked.Bad() {
		j.bad = "backup " + b.ID + " is " + b.Checked.String()
	}
	if a.lostBlocks && j.incomplete == nil {
		j.incomplete = &incompleteBackup{from: a.chooser.from, id: a.chooser.chosen.ID}
	}
	return err
}

// fromEither calls restore for the repository of the goal and, if that fails, for the other one. Both are held to the
// same Goal.Archived, so the result is the same. note explains what was passed over, and warns of a suspect backup.
func (j *restorer) fromEither(ctx context.Context, restore steps) (note string, err error) {
	from := source{Location: j.Location, mayTurn: !j.OtherForWAL}
	from.Pair, err = from.OpenPatiently(j.waiter, from.mayTurn)
	if err != nil {
		return "", err
	}

	var last outcome
	if from.Other != nil {
		last.err = from.Repository.AwaitResponsive()
		j.unread = last.err
		if last.err == nil && !j.Settled {
			from, j.unread = from.consultOther()
		}
	}
	if last.err == nil {
		last = j.withFallback(ctx, from, restore)
	}
	// The source is flushed once either repository has its WAL, so the one with the backup may still be catching up.
	lacksWAL := last.allowsRetry(ctx) && model.CodeOf(last.err) == model.CodeNotFound
	if lacksWAL && from.Other != nil && j.OtherForWAL && j.Settled {
		if joint, _ := from.consultOther(); joint.both != nil {
			from = joint
			last = j.withFallback(ctx, from, restore)
		}
	}
	if last.allowsRetry(ctx) && !errors.Is(last.err, model.ErrNoSpace) && from.Other != nil && !j.OtherForWAL {
		j.detour, last = j.fromOther(ctx, from.swapped(), last.err, restore)
	}

	if err := j.lastResort(ctx, last, restore); err != nil {
		return "", j.findings.explain(err)
	}
	note = j.detour
	if len(j.findings) > 0 {
		note = " (" + j.findings.describe() + ")" + note
	}
	if j.warning != "" {
		note += " (" + j.warning + ")"
	}
	return note, nil
}

// shortfalls returns what the data of a job that has succeeded may lack. A salvage has asked for damaged data.
func (j *restorer) shortfalls() (all []model.Shortfall) {
	if j.unread != nil && !j.Settled && !j.Target.HasTarget() {
		all = append(all, model.Shortf(model.ShortUnknown,
			"the other repository may have later commits, but cannot be read: %.300s", model.Message(j.unread)))
	}
	if j.bad != "" && !j.Target.Salvage && !j.partial { // a database or table is read in full, and compared
		all = append(all, model.Shortf(model.ShortDamaged, "%s", j.bad))
	}
	return all
}

// allowsRetry reports whether the attempts have failed in a way that may be due to what they have read.
func (o outcome) allowsRetry(ctx context.Context) bool {
	return o.err != nil && !o.recovered && ctx.Err() == nil
}

// withFallback calls restore, and again for another backup if the one that it chose turns out to be bad. It adds those
// to j.findings. If no other is left, it returns the failure of the last.
func (j *restorer) withFallback(ctx context.Context, from source, restore steps) (last outcome) {
	var gaps []model.ArchiveGap
	for range maxBackupsTried {
		a := j.newAttempt(from)
		a.chooser.gaps = gaps
		err := j.try(a, restore)
		if err != nil && last.err != nil && a.chooser.chosen.ID == "" && ctx.Err() == nil {
			return last
		}

		last = outcome{err: err, recovered: a.recovered}
		f, isBad := j.blame(ctx, a, err)
		if !isBad {
			return last
		}
		j.findings = append(j.findings, f)
		if j.Target.Backup != "" || j.onlyBackup != "" {
			return last
		}

		gaps = a.chooser.gaps
	}
	return last
}

// fromOther calls restore for the other repository, after a failure with the first.
func (j *restorer) fromOther(ctx context.Context, other source, failure error, restore steps) (note string, _ outcome) {
	j.waiter.Waiting(nil)
	j.report(datacopy.Progress{Step: "turning to the other repository"})

	check := other.Repository.AwaitResponsive
	if errors.Is(failure, model.ErrPermanent) { // the other will hardly do better
		check = other.Repository.CheckResponsive
	}
	last := outcome{err: check()}
	if last.err == nil {
		last = j.withFallback(ctx, other, restore)
	}

	switch {
	case last.err == nil:
		return fmt.Sprintf(" (from the other repository, because: %.300s)", model.Message(failure)), last
	case last.recovered: // it has nothing to do with a repository
		return "", last
	case errors.Is(last.err, model.ErrPermanent): // a retry can succeed unless both are
		return "", outcome{err: failure}
	case errors.Is(failure, model.ErrPermanent):
		return "", last
	}
	return "", outcome{err: fmt.Errorf("%w; from the other repository: %w", failure, last.err)}
}

// lastResort returns last.err, unless restore succeeds without the lost blocks of a backup. That is tried for a
// salvage, and for a database or table, which may not need them.
func (j *restorer) lastResort(ctx context.Context, last outcome, restore steps) error {
	if !last.allowsRetry(ctx) || j.incomplete == nil || (!j.Target.Salvage && !j.partial) {
		return last.err
	}

	a := j.newAttempt(j.incomplete.from)
	a.chooser.onlyBackup = j.incomplete.id
	if j.Target.Salvage {
		a.losses = emptyLost
		return j.try(a, restore)
	}

	a.losses = invalidateLost
	err := j.try(a, restore)
	if err != nil && (!a.recovered || metInvalidPage(err)) {
		return last.err
	}
	return err
}
