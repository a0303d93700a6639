package instance

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/pgctl/pgctl/internal/eventually"
	"github.com/pgctl/pgctl/internal/testport"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node"
	"github.com/pgctl/pgctl/node/ha"
	"github.com/pgctl/pgctl/postgres/config"
)

// A short WAL retry interval keeps a lost upstream from delaying the promotion. It is reset when the instance
// follows again, because it costs CPU time while there is no primary.
func TestCandidateUsesShortRetryInterval(t *testing.T) {
	b := newFixture(t)
	s := b.start(true)
	retriesQuickly := func() bool {
		conf, err := os.ReadFile(filepath.Join(s.pg.PGData(), "postgresql.conf"))
		if err != nil {
			t.Fatal(err)
		}
		return strings.Contains(string(conf), "wal_retrieve_retry_interval = '10ms'")
	}
	up := &upstream{Host: "127.0.0.1", Port: 1, Name: "pgctl.aaaaaaaa@2"}
	b.must(s.config.update(b.ctx, func(rc *runtimeConfig) { rc.Upstream = up }))
	b.do(s, ha.Step{Action: ha.Close, Epoch: 2})
	if !retriesQuickly() {
		t.Error("candidate does not use the short retry interval")
	}
	b.task.View.Source = &ha.Source{
		Incarnation: "bbbbbbbb", Epoch: 2, Timeline: 1, Address: "127.0.0.1", Port: testport.Reserve(t),
	}
	b.do(s, ha.Step{Action: ha.Follow, Epoch: 2})
	if retriesQuickly() {
		t.Error("standby still uses the short retry interval")
	}
}

// The daemon is killed between a cluster's first start and the creation of the replication role. Without the
// role no standby could join, and the cluster would never open.
func TestFirstPrimaryCreatesReplicationRole(t *testing.T) {
	b := newFixture(t)
	s := b.start(false)
	conn, err := s.pg.Connect(b.ctx, "postgres")
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close(b.ctx)
	const role = config.ReplicationRole
	_, err = conn.Exec(b.ctx, "set synchronous_commit = local; drop owned by "+role+"; drop role "+role)
	b.must(err)
	b.task.View.Leadership = model.Leadership{Phase: model.Steady, Epoch: 1, Primary: s.self.Incarnation}
	b.task.View.Postgres = s.Observe(b.ctx).PostgresStatus
	if err := s.Reconcile(b.ctx, b.task); err != nil {
		t.Fatal(err)
	}
	var exists bool
	err = conn.QueryRow(b.ctx, "select exists (select from pg_roles where rolname = $1)", role).Scan(&exists)
	if err != nil || !exists {
		t.Errorf("role exists = %v, %v", exists, err)
	}
}

// ALTER SYSTEM takes precedence over pgctl's files. An observation alone detects that, and the next
// confirmation repairs it.
func TestAlterSystemVoidsConfirmation(t *testing.T) {
	b := newFixture(t)
	s := b.start(false)
	rule := model.SyncRule{Primary: b.self.Incarnation, Version: 1}
	confirm := ha.Step{Action: ha.Confirm, Epoch: 1, Rule: &rule, Joint: &rule}
	proven := func() bool { o := s.Observe(b.ctx); return o.Confirmed != nil && o.SyncOverriddenFor == 0 }
	b.do(s, confirm)
	eventually.True(b.t, "the sync rule is confirmed", proven)
	autoConf := filepath.Join(s.pg.PGData(), "postgresql.auto.conf")
	b.must(os.WriteFile(autoConf, []byte("synchronous_standby_names = '*'\n"), 0o600))
	b.do(s, ha.Step{Action: ha.Reload})
	eventually.True(b.t, "the override is detected", func() bool {
		o := s.Observe(b.ctx)
		return o.Confirmed == nil && o.SyncOverriddenFor > 0
	})
	b.do(s, confirm)
	eventually.True(b.t, "the override is repaired", proven)
}

// A postmaster that is slow to reload still rejects clients. Fencing must count the instance as open at once, and
// routing only afterwards.
func TestOpenCountsOnceLoaded(t *testing.T) {
	b := newFixture(t)
	s := b.start(false)
	observe := func() (r ha.Report) {
		eventually.True(b.t, "the primary is observed", func() bool {
			r = ha.NewReport(ha.InstanceView{}, s.Observe(b.ctx), ha.Activity{})
			return r.Primary
		})
		return r
	}
	observe() // the agent's session must exist before the postmaster stops
	pid, _, _, _ := s.pg.Processes.Find(s.pg.PGData())
	b.must(syscall.Kill(pid, syscall.SIGSTOP))
	defer func() { _ = syscall.Kill(pid, syscall.SIGCONT) }()
	b.do(s, ha.Step{Action: ha.Open, Epoch: 1})
	if r := observe(); !r.Open || r.AdmitsClients() {
		t.Errorf("before the reload: open %v, admits clients %v", r.Open, r.AdmitsClients())
	}
	short, cancel := context.WithTimeout(b.ctx, 200*time.Millisecond)
	defer cancel()
	if err := s.Do(short, node.Task{Step: ha.Step{Action: ha.Reload}}); !errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("a reload that has not happened returned %v", err)
	}

	b.must(syscall.Kill(pid, syscall.SIGCONT))
	eventually.True(b.t, "the primary admits clients", func() bool { r := observe(); return r.AdmitsClients() })
	// A wrong password shows that pg_hba.conf has let the client through.
	dsn := "host=127.0.0.1 user=postgres password=wrong sslmode=require port=" + strconv.Itoa(s.pg.Port)
	_, err := pgconn.Connect(b.ctx, dsn)
	if err == nil || !strings.Contains(err.Error(), "password authentication failed") {
		t.Errorf("the first client got %v", err)
	}
}
