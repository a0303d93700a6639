package instance

import (
	"context"
	"strings"
	"time"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node"
	"github.com/pgctl/pgctl/raftstore"
)

// unsafeCommitMonitor warns of settings that lower synchronous_commit on a primary with synchronous standbys. It keeps
// model.Data.UnsafeCommits current, because the primary cannot be asked once it has failed.
type unsafeCommitMonitor struct {
	env
	pass  *reconcilePass
	apply func(context.Context, raftstore.Command) error

	reported string // the settings that the last audit has found
}

// Reconcile reads the settings in an audit pass. After a failure it tries again in the next one.
func (m *unsafeCommitMonitor) Reconcile(ctx context.Context, task node.Task) error {
	if !m.pass.audit || !task.View.Postgres.Primary || task.View.Leadership.Rule.Acks == 0 {
		return nil
	}
	settings, err := m.pg.UnsafeCommitSettings(ctx)
	if err != nil {
		return nil //nolint:nilerr // nothing else in the pass depends on it
	}

	unsafe := len(settings) > 0
	found := strings.Join(settings, "; ")
	if unsafe && found != m.reported {
		m.eventf(model.SeverityWarning, model.EventCommitsUnprotected,
			"a failover can lose commits made with %.1000s; set synchronous_commit=on unless intended", found)
	}
	m.reported = found

	if unsafe != task.Cluster.Status.Data.UnsafeCommits {
		ctx, cancel := context.WithTimeout(ctx, time.Second)
		defer cancel()
		_ = m.apply(ctx, raftstore.SetUnsafeCommits{Cluster: task.Cluster.Name, Primary: m.self.Incarnation, Unsafe: unsafe})
	}
	return nil
}
