package instance

import (
	"context"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pgctl/pgctl/internal/eventually"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/ha"
	"github.com/pgctl/pgctl/postgres/config"
)

// A member's first attempt to log in succeeds at every stage of a rotation, without help from the credentialKeeper. The
// instance is both the member and its upstream.
func TestRotationRejectsNoLogin(t *testing.T) {
	b := newFixture(t)
	var skipped atomic.Int64
	b.deps.Clock = func() time.Duration { return time.Duration(skipped.Load()) }
	s := b.start(false)
	expect := func(stage, password string) {
		t.Helper()
		self := s.pg.Upstream("127.0.0.1", s.pg.Port, "pgctl-probe")
		if ok, err := s.pg.AcceptsPassword(b.ctx, self, password); !ok {
			t.Fatalf("%s: the password is not %q: %v", stage, password, err)
		}
		// This is prepareLogin without its timeout, which a busy machine could exceed.
		b.must(s.secrets.probe(b.ctx, self.Host, self.Port))
		if p := s.pg.ProbePrimary(b.ctx, self); p.Written == 0 {
			t.Errorf("%s: a member cannot log in: %+v", stage, p)
		}
	}
	reconcile := func(phase model.Phase) {
		t.Helper()
		task := b.task
		task.View.Leadership.Phase = phase
		task.View.Postgres.Primary = true
		task.View.Postgres.Open = true
		b.must(s.access.Reconcile(b.ctx, task))
	}
	s.secrets.passwords = func(context.Context, string) (map[string]string, error) {
		return map[string]string{config.ReplicationRole: "fresh", config.PreviousPassword: "secret"}, nil
	}
	b.must(s.secrets.write(b.ctx))
	reconcile(model.Steady)
	expect("before the other members know", "secret")

	skipped.Store(int64(rotationDelay))
	b.do(s, ha.Step{Action: ha.Stop, Timeout: ha.PlannedStopTimeout})
	b.do(s, ha.Step{Action: ha.Start, Standby: true})
	b.must(awaitRunning(b.ctx, s.pg))
	b.do(s, ha.Step{Action: ha.Promote, Epoch: 2, Timeline: 2})
	reconcile(model.Promoting)
	expect("during a failover", "secret")

	reconcile(model.Steady)
	expect("afterwards", "fresh")
}

// A server that has a valid certificate and asks for the password in clear text does not get it.
func TestPasswordIsNotRevealed(t *testing.T) {
	b := newFixture(t)
	s := b.start(false)
	hba := filepath.Join(s.pg.PGData(), "pg_hba.conf")
	text, err := os.ReadFile(hba)
	b.must(err)
	b.must(os.WriteFile(hba, append([]byte("hostssl all all all password\n"), text...), 0o600))
	b.must(s.pg.Reload(b.ctx))
	eventually.True(b.t, "the member refuses to send its password", func() bool {
		_, err := s.pg.AcceptsPassword(b.ctx, s.pg.Upstream("127.0.0.1", s.pg.Port, "pgctl-probe"), "secret")
		return err != nil && strings.Contains(err.Error(), "channel binding")
	})
}
