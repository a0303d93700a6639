package control_test

import (
	"context"
	"fmt"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/pgctl/pgctl/internal/durable"
	"github.com/pgctl/pgctl/internal/eventually"
	"github.com/pgctl/pgctl/postgres/config"
	"github.com/pgctl/pgctl/postgres/control"
	"github.com/pgctl/pgctl/postgres/pgtest"
)

// calmPair is a primary with a synchronous standby, and a client's session on the primary.
type calmPair struct {
	primary, standby *node
	client           *pgx.Conn
}

func newCalmPair(t *testing.T) calmPair {
	c := newCluster(t, pgtest.Versions(t)[0])
	p := calmPair{primary: c.node(1)}
	c.startPrimary(p.primary)
	p.standby = c.standby(2, p.primary, 1)
	p.primary.conf.SyncNames = config.SyncNames(1, []string{p.standby.Incarnation.MemberName(1)})
	p.primary.apply()

	var err error
	p.client, err = p.primary.Connect(c.ctx, "postgres")
	p.primary.must(err)
	t.Cleanup(func() { _ = p.client.Close(context.Background()) }) // PostgreSQL may have stopped
	p.exec("create table public.t (x int)")
	return p
}

func (p calmPair) exec(sql string) {
	p.primary.c.t.Helper()
	_, err := p.client.Exec(p.primary.c.ctx, sql)
	p.primary.must(err)
}

// quietWatch returns a watch that knows the current state of n, and has nothing to report.
func (n *node) quietWatch() (w *control.Watch) {
	n.c.t.Helper()
	n.until("show no sign", func(o control.Observation) bool {
		w = n.NewWatch()
		w.Note(&o)
		w.Changed() // it has not seen the postmaster's clock before
		return !w.Changed()
	})
	return w
}

// A calm agent sends no query for seconds. What endangers commits must still show with its next heartbeat.
func TestWatchShowsWhatEndangersCommits(t *testing.T) {
	t.Parallel()
	p := newCalmPair(t)
	a := p.primary

	w := a.quietWatch()
	for range 20 {
		p.exec("insert into public.t values (1)")
		if w.Changed() {
			t.Fatal("a commit counts as a sign")
		}
	}

	altered := []byte("synchronous_standby_names = ''\n") // ALTER SYSTEM is turned off from PostgreSQL 17 on
	a.must(a.Files().WriteFile(filepath.Join(a.PGData(), "postgresql.auto.conf"), altered, durable.Options{}))
	p.exec("select pg_reload_conf()")
	eventually.True(t, "an altered synchronous_standby_names shows", w.Changed)
	a.until("load it", func(o control.Observation) bool { return o.SyncNames == "" })

	w = a.quietWatch()
	login, err := pgconn.ParseConfig(fmt.Sprintf("host=127.0.0.1 port=%d replication=true", a.Port))
	a.must(err)
	login.User = config.ReplicationRole
	login.Password = password
	other, err := pgconn.ConnectConfig(a.c.ctx, login)
	a.must(err)
	eventually.True(t, "a new WAL sender shows", w.Changed)

	w = a.quietWatch()
	a.must(other.Close(a.c.ctx))
	eventually.True(t, "a lost WAL sender shows", w.Changed)

	w = p.standby.quietWatch()
	a.must(a.KillAll(a.c.ctx))
	eventually.True(t, "a lost WAL receiver shows", w.Changed)
}

func TestAdvanceAnswersOnlyWhileNothingElseHasChanged(t *testing.T) {
	t.Parallel()
	p := newCalmPair(t)
	a := p.primary
	ctx := a.c.ctx
	observe := func() control.Observation { return a.until("run", running) }

	last := observe()
	p.exec("insert into public.t values (1)")
	eventually.True(t, "a commit needs no full observation", func() bool {
		o, ok := a.Advance(ctx, &last)
		return ok && o.End.LSN > last.End.LSN && o.Senders[0].Name == last.Senders[0].Name
	})

	p.exec("select pg_reload_conf()")
	a.until("reload", func(o control.Observation) bool { return o.ConfigLoadTime != last.ConfigLoadTime })
	if _, ok := a.Advance(ctx, &last); ok {
		t.Error("a reload was passed over")
	}

	last = observe()
	receiver := p.standby.until("stream", func(o control.Observation) bool { return o.Receiver != nil }).Receiver.PID
	a.must(syscall.Kill(receiver, syscall.SIGSTOP))
	committed := make(chan error)
	go func() {
		waiting, cancel := context.WithTimeout(ctx, time.Minute)
		defer cancel()
		committed <- a.sql(waiting, "insert into public.t values (2)")
	}()
	a.until("have a waiting commit", func(o control.Observation) bool { return len(o.WaitingCommits) > 0 })
	if _, ok := a.Advance(ctx, &last); ok {
		t.Error("a waiting commit was passed over")
	}

	a.must(syscall.Kill(receiver, syscall.SIGCONT))
	a.must(<-committed)
}
