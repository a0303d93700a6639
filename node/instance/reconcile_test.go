package instance

import (
	"context"
	"sync/atomic"
	"testing"

	"github.com/pgctl/pgctl/internal/eventually"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node"
	"github.com/pgctl/pgctl/node/ha"
)

// reconcileAsPrimary runs one pass in which the instance holds the leader lock.
func (b *fixture) reconcileAsPrimary(s *testInstance) error {
	b.task.View.Leadership = model.Leadership{Phase: model.Steady, Epoch: 1, Primary: s.self.Incarnation}
	b.task.View.Postgres = s.Observe(b.ctx).PostgresStatus
	return s.Reconcile(b.ctx, b.task)
}

// Roles are created only on an open primary, even if the spec is rejected. A revision counts as applied only after
// a complete pass with an accepted spec.
func TestReconcileEarlyReturns(t *testing.T) {
	b := newFixture(t)
	s := b.start(false)
	conn, err := s.pg.Connect(b.ctx, "postgres")
	b.must(err)
	defer conn.Close(b.ctx)
	check := func(stage string, wantRole bool, wantRevision uint64) {
		t.Helper()
		var role bool
		b.must(conn.QueryRow(b.ctx, "select exists (select from pg_roles where rolname = 'app')").Scan(&role))
		if revision := s.Observe(b.ctx).AppliedRevision; role != wantRole || revision != wantRevision {
			t.Fatalf("%s: role exists = %v, applied revision = %d", stage, role, revision)
		}
	}
	b.task.Cluster.Revision = 1
	b.task.Cluster.Spec.Users = map[string][]string{"app": {"NOLOGIN"}}
	b.must(b.reconcileAsPrimary(s))
	check("closed", false, 0)

	b.must(s.config.update(b.ctx, func(rc *runtimeConfig) {
		rc.SyncNames = ""
		rc.Open = true
	}))
	b.task.Cluster.Revision = 2
	b.task.Cluster.Spec.HBA = []string{"hostssl all all 0.0.0.0/0 peer"}
	if err := b.reconcileAsPrimary(s); model.CodeOf(err) != model.CodeInvalid {
		t.Fatalf("Reconcile() = %v, want a rejection", err)
	}
	check("rejected spec", true, 0)

	b.must(s.pg.AwaitConfigLoaded(b.ctx))
	b.task.Cluster.Revision = 3
	b.task.Cluster.Spec.HBA = nil
	b.must(b.reconcileAsPrimary(s))
	check("accepted spec", true, 3)
}

// While a feature's reconciler is blocked, the ordered reconcilers, other background ones and steps still run.
func TestBlockedBackgroundReconcilerDelaysNothing(t *testing.T) {
	b := newFixture(t)
	var blocked, otherRan atomic.Bool
	b.deps.Background = []BackgroundReconciler{
		backgroundFunc(func(context.Context, node.Task) error {
			blocked.Store(true)
			<-t.Context().Done()
			return nil
		}),
		backgroundFunc(func(context.Context, node.Task) error {
			otherRan.Store(true)
			return nil
		}),
	}
	s := b.start(false)
	b.must(b.reconcileAsPrimary(s))
	eventually.True(b.t, "the background reconciler starts", blocked.Load)
	eventually.True(b.t, "the next one runs", otherRan.Load)
	b.do(s, ha.Step{Action: ha.Stop, Timeout: ha.FailoverStopTimeout})
}
