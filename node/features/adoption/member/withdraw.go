package member

import (
	"context"
	"maps"

	"github.com/jackc/pgx/v5"
)

// An adoption that has failed in model.StepStart goes back by the steps of a release. This file has what differs.

// prepareWithdrawal does what model.StepCheck does in a release. It keeps what moveOut needs to know about the
// instance, which leaves the store before that step.
func (j *job) prepareWithdrawal(ctx context.Context) error {
	j.record.PGData = j.PGData
	j.record.WALDir = j.WALDir
	if err := j.save(); err != nil {
		return err
	}

	if limits := j.changedLimits(); len(limits) > 0 && j.isPrimary && j.record.Patroni != nil {
		return j.editConfig(ctx, patch{"postgresql": patch{"parameters": limits}})
	}
	return nil
}

// changedLimits returns those that the trial has changed. Patroni must keep them, since a standby may have replayed
// them, and then does not start with less.
func (j *job) changedLimits() map[string]string {
	if j.record.Before == nil {
		return nil
	}

	limits := changedParameters(j.record.Parameters, j.Cluster.Spec.Parameters)
	maps.DeleteFunc(limits, func(name, value string) bool {
		before, _ := j.record.Before.Appearance.Setting(name)
		return before == value
	})
	return limits
}

// startWithdrawn starts a plain server as it ran before.
func (j *job) startWithdrawn(ctx context.Context) error {
	if err := j.moveOut(ctx); err != nil {
		return err
	}
	return j.startFormer(ctx)
}

func (j *job) resumeWithdrawn(ctx context.Context) error {
	if err := j.startWithdrawn(ctx); err != nil {
		return err
	}
	return await(ctx, "PostgreSQL to accept connections (see its log)", func() error {
		return j.withSession(ctx, func(conn *pgx.Conn) error { return j.dropRoles(ctx, conn) })
	})
}
