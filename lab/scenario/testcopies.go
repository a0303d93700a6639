package scenario

import (
	"context"
	"errors"
	"fmt"
	"hash/crc32"

	"github.com/pgctl/pgctl/lab/harness"
	"github.com/pgctl/pgctl/lab/hosts"
	"github.com/pgctl/pgctl/model"
)

// runTestCopies boots copies of all hosts in a network of their own, where they write to production's repository.
// Production must name that, avoid their timeline, and have working backups again after one command.
func runTestCopies(ctx context.Context, r *run) error {
	// Production rests meanwhile, because copies that find later WAL in the repository do not open.
	r.paused.Store(true)
	if err := harness.Sleep(ctx, patience); err != nil { // lets writes in flight finish
		return err
	}
	if err := r.archiveWAL(ctx); err != nil {
		return err
	}

	if err := r.Lab.Snapshot(ctx, snapshotName, r.Lab.Hosts()...); err != nil {
		return err
	}
	r.markRevert()
	taken, err := r.writeAsCopies(ctx)
	if err != nil {
		return fmt.Errorf("in the test network: %w", err)
	}

	r.paused.Store(false)
	if err := r.waitForRedundancy(ctx); err != nil {
		return err
	}
	problem, err := r.waitForProblem(ctx, "second-writer")
	if err != nil {
		return err
	}
	r.logf("%s: %s; %s", problem.Message, problem.Reason, problem.Hint)
	if problem.Command == "" {
		return errors.New("the status gives no command for the second writer")
	}

	if err := r.switchover(ctx, r.before.standbys()[0]); err != nil {
		return err
	}
	if own := r.before.timeline(); own <= taken {
		return fmt.Errorf("production has taken timeline %d, though the repository has timeline %d", own, taken)
	}

	if err := r.runAdvice(ctx, problem.Command); err != nil {
		return err
	}
	if err := r.archiveWAL(ctx); err != nil {
		return err
	}
	if _, err := r.createBackup(ctx); err != nil {
		return err
	}
	_, err = r.pgctl(ctx, "backup", "verify", r.cluster, "--wait")
	return err
}

// writeAsCopies runs the copies until they have archived WAL on a timeline of their own, which it returns.
func (r *run) writeAsCopies(ctx context.Context) (timeline model.Timeline, err error) {
	lab, err := r.cloneLab(ctx)
	if err != nil {
		return 0, err
	}
	defer func() { err = errors.Join(err, lab.Down(context.WithoutCancel(ctx), true)) }()

	env, err := New(lab, r.logf)
	if err != nil {
		return 0, err
	}
	defer env.Close()
	env.cluster = r.cluster
	env.clusterSpec = r.clusterSpec

	copies := &run{Env: env, before: r.before, application: r.application.Copy()}
	copies.application.DialFunc = lab.Dial
	if err := copies.archiveOwnTimeline(ctx); err != nil {
		return 0, errors.Join(err, env.collectDiagnostics(ctx, r.dir+"/copies"))
	}
	return copies.before.timeline(), nil
}

// cloneLab replaces any clone that an interrupted run has left.
func (r *run) cloneLab(ctx context.Context) (*hosts.Lab, error) {
	name := fmt.Sprintf("pgctl-%06x", crc32.ChecksumIEEE([]byte(r.Lab.Name))>>8)
	if err := hosts.Remove(ctx, name); err != nil {
		return nil, err
	}
	return r.Lab.Clone(ctx, snapshotName, name, []string{r.LabProgram, "-name", name, "route"})
}

func (r *run) archiveOwnTimeline(ctx context.Context) error {
	if err := r.powerOn(ctx, r.Lab.Hosts()...); err != nil {
		return err
	}
	if _, err := r.restoreService(ctx); err != nil {
		return err
	}
	if err := r.waitForRedundancy(ctx); err != nil {
		return err
	}

	if err := r.switchover(ctx, r.before.standbys()[0]); err != nil {
		return err
	}
	if err := r.waitForRedundancy(ctx); err != nil {
		return err
	}
	if _, err := r.sql(ctx, r.before.primary, "create table only_in_the_copy ()"); err != nil {
		return err
	}
	return r.archiveWAL(ctx)
}
