package instance

import (
	"context"
	"errors"
	"maps"
	"strconv"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/ha"
	"github.com/pgctl/pgctl/postgres/config"
)

const earlierPassword = "earlier-1" // complex enough for passwordcheck

// restoredFixture returns a cluster whose data has an origin. The store has the password "today" for its role app, and
// answers with *failure while that is set.
func restoredFixture(t *testing.T) (b *fixture, failure *error) {
	t.Helper()
	b = newFixture(t)
	failure = new(error)
	passwords := map[string]string{config.ReplicationRole: "secret", "app": "today"}
	b.deps.Passwords = func(context.Context, string) (map[string]string, error) { return maps.Clone(passwords), *failure }
	b.task.Cluster.Spec.Users = map[string][]string{"app": nil}
	return b, failure
}

// inherit gives the closed primary the role app with an earlier password, as a restore would.
func (b *fixture) inherit(s *testInstance) {
	b.t.Helper()
	conn, err := s.pg.Connect(b.ctx, "postgres")
	b.must(err)
	defer conn.Close(b.ctx)

	_, err = conn.Exec(b.ctx, "set synchronous_commit = local; create role app login password '"+earlierPassword+"'")
	b.must(err)
	b.task.Cluster.Status.Data.Origin = &model.Origin{}
	b.task.View.Postgres.Primary = true
}

// accepts reports whether the role app can log in with password.
func (b *fixture) accepts(s *testInstance, password string) bool {
	b.t.Helper()
	b.must(s.pg.AwaitConfigLoaded(b.ctx))
	dsn := "host=127.0.0.1 user=app dbname=postgres sslmode=require port=" + strconv.Itoa(s.pg.Port)
	conn, err := pgconn.Connect(b.ctx, dsn+" password="+password)
	if err == nil {
		b.must(conn.Close(b.ctx))
	}
	return err == nil
}

func TestRestoredDataStaysClosedWithoutItsPasswords(t *testing.T) {
	b, failure := restoredFixture(t)
	s := b.start(false)
	b.inherit(s)

	*failure = errors.New("no server answers")
	task := b.task
	task.Step = ha.Step{Action: ha.Open, Epoch: 1}
	if err := s.Do(b.ctx, task); !errors.Is(err, *failure) || b.accepts(s, earlierPassword) {
		t.Fatalf("without the passwords, opening returned %v; want a closed primary", err)
	}

	*failure = nil
	b.do(s, task.Step)
	if b.accepts(s, earlierPassword) || !b.accepts(s, "today") {
		t.Error("the open primary does not have today's password")
	}
}

// The operator needs an open primary to remove the cause.
func TestRefusedRoleDoesNotKeepRestoredDataClosed(t *testing.T) {
	b, _ := restoredFixture(t)
	s := b.start(false)
	b.inherit(s)
	b.task.Cluster.Spec.Users["pg_reserved"] = nil

	b.do(s, ha.Step{Action: ha.Open, Epoch: 1})
	if b.accepts(s, earlierPassword) || !b.accepts(s, "today") {
		t.Error("the open primary does not have today's password")
	}
}

// The extension passwordcheck of PostgreSQL 15 to 18 refuses a password that equals the name of its role.
func TestRefusedPasswordRemovesTheEarlierOne(t *testing.T) {
	b, _ := restoredFixture(t)
	b.deps.Passwords = func(context.Context, string) (map[string]string, error) {
		return map[string]string{config.ReplicationRole: "secret", "app": "app"}, nil
	}
	b.task.Cluster.Spec.Parameters = map[string]string{"shared_preload_libraries": "passwordcheck"}
	s := b.start(false)
	b.inherit(s)

	b.do(s, ha.Step{Action: ha.Open, Epoch: 1})
	if b.accepts(s, "app") {
		t.Fatal("passwordcheck has not refused the password")
	}
	if b.accepts(s, earlierPassword) {
		t.Error("the open primary accepts the earlier password")
	}
}

// A restored prepared transaction can hold such a lock.
func TestLockedRoleKeepsRestoredDataClosed(t *testing.T) {
	b, _ := restoredFixture(t)
	s := b.start(false)
	b.inherit(s)
	holder, err := s.pg.Connect(b.ctx, "postgres")
	b.must(err)
	defer holder.Close(b.ctx)
	_, err = holder.Exec(b.ctx, "set idle_in_transaction_session_timeout = 0; begin; alter role app createdb")
	b.must(err)

	task := b.task
	task.Step = ha.Step{Action: ha.Open, Epoch: 1}
	err = s.Do(b.ctx, task)
	if err == nil || !strings.Contains(err.Error(), "role app") || b.accepts(s, earlierPassword) {
		t.Fatalf("with a locked role, opening returned %v; want a closed primary", err)
	}

	_, err = holder.Exec(b.ctx, "rollback")
	b.must(err)
	b.do(s, task.Step)
	if b.accepts(s, earlierPassword) || !b.accepts(s, "today") {
		t.Error("the open primary does not have today's password")
	}
}

// Only a takeover before the first opening sets the passwords. A failover does not wait for them.
func TestPromotionOfRestoredData(t *testing.T) {
	for want, hasServed := range map[string]bool{"today": false, earlierPassword: true} {
		t.Run(want, func(t *testing.T) {
			b, _ := restoredFixture(t)
			s := b.start(true)
			b.task.Cluster.Status.Data.Origin = &model.Origin{}
			b.task.View.Leadership = model.Leadership{
				Phase: model.Promoting, Serving: hasServed, History: make([]model.TimelineRecord, 2),
			}
			b.do(s, ha.Step{Action: ha.Promote, Epoch: 2, Timeline: 2})
			b.inherit(s)

			b.task.View.Leadership.Phase = model.Steady
			b.task.View.Leadership.Serving = true
			b.do(s, ha.Step{Action: ha.Open, Epoch: 2})
			if !b.accepts(s, want) {
				t.Errorf("the password %q is refused", want)
			}
		})
	}
}
