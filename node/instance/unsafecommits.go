package instance

import (
	"context"
	"strings"
	"time"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node"
	"github.com/pgctl/pgctl/raftstore"
)

// unsafeCommitMonitor warns of settings that lower synchronous_commit on a primary with standbys. It keeps
// model.Data.UnsafeCommits current, because the primary cannot be asked once it has failed.
type unsafeCommitMonitor struct {
	env
	pass  *reconcilePass
	apply func(context.Context, raftstore.Command) error

	reported string      // the settings that the last reading has found
	epoch    model.Epoch // of that reading
}

// Reconcile reads the settings in an audit pass, and at once after a promotion: the former primary may have failed
// before it noticed one. Nothing else in the pass depends on it, so it only logs a failure.
func (m *unsafeCommitMonitor) Reconcile(ctx context.Context, task node.Task) error {
	l := &task.View.Leadership
	canFailOver := task.View.Postgres.Primary && l.Phase == model.Steady && task.Cluster.Spec.Instances > 1
	due := m.pass.audit || m.epoch != l.Epoch
	if !canFailOver || !due {
		return nil
	}

	if err := m.check(ctx, task); err != nil {
		m.log.Debug("failed to record whether synchronous_commit is lowered; will retry", "error", err)
	}
	return nil
}

func (m *unsafeCommitMonitor) check(ctx context.Context, task node.Task) error {
	settings, err := m.pg.UnsafeCommitSettings(ctx)
	if err != nil {
		return err
	}

	stored := task.Cluster.Status.Data.UnsafeCommits
	var details model.EventDetails
	if epoch := task.View.Leadership.Epoch; epoch != m.epoch {
		m.epoch = epoch
		if !stored {
			details.InheritedIn = epoch
		}
	}

	unsafe := len(settings) > 0
	found := strings.Join(settings, "; ")
	if unsafe && (found != m.reported || details.InheritedIn != 0) {
		m.detailedEventf(model.SeverityWarning, model.EventCommitsUnprotected, details,
			"a failover can lose commits made with %.1000s; set synchronous_commit=on unless intended", found)
	}
	m.reported = found

	if unsafe == stored {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	return m.apply(ctx, raftstore.SetUnsafeCommits{
		Cluster: task.Cluster.Name,
		Primary: m.self.Incarnation,
		Unsafe:  unsafe,
	})
}
