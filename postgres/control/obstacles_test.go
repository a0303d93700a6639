package control_test

import (
	"context"
	"strings"
	"syscall"
	"testing"

	"github.com/pgctl/pgctl/internal/eventually"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/postgres/pgtest"
)

func openPrimary(t *testing.T) (*cluster, *node) {
	c := newCluster(t, pgtest.Oldest(t))
	a := c.node(1)
	a.conf.Open = true
	c.startPrimary(a)
	return c, a
}

// The agent finds the holder although it cannot read the catalog either.
func TestCatalogLockNamesTheHolder(t *testing.T) {
	c, a := openPrimary(t)
	a.must(a.sql(c.ctx, "create role ann login password 'x'"))
	holder, err := a.Connect(c.ctx, "postgres")
	a.must(err)
	defer holder.Close(c.ctx)

	for _, catalog := range []string{"pg_class", "pg_authid", "pg_database"} {
		lock, err := a.CatalogLock(c.ctx)
		if err != nil || lock != (model.CatalogLock{}) {
			t.Fatalf("without a lock: %+v, %v", lock, err)
		}

		_, err = holder.Exec(c.ctx, "begin; lock "+catalog)
		a.must(err)
		login := make(chan error, 1)
		go func() { login <- a.tryLogin("ann", "x") }()
		eventually.True(t, "the lock on "+catalog+" is found", func() bool {
			_, _ = a.LoginSettingsVersion(c.ctx) // its failure must not cost the session
			lock, _ = a.CatalogLock(c.ctx)
			return lock.Catalog == catalog
		})
		if lock.PID != int(holder.PgConn().PID()) || lock.OnlyPostgres != (catalog == "pg_class") {
			t.Errorf("got %+v", lock)
		}
		if catalog == "pg_authid" {
			eventually.True(t, "the wait is reported beyond the time from which it blocks", func() bool {
				lock, _ = a.CatalogLock(c.ctx)
				return lock.WaitedMs > model.BlockedAfter.Milliseconds()
			})
		}

		_, err = holder.Exec(c.ctx, "commit")
		a.must(err)
		a.must(<-login)
	}
}

func TestConnectionsQueueWhileNoneIsAccepted(t *testing.T) {
	c, a := openPrimary(t)
	answered := func() bool { return !a.ConnectionsQueue(c.ctx) }
	eventually.True(t, "an answer", answered)

	postmaster, _, _, _ := a.Processes.Find(a.PGData())
	a.must(syscall.Kill(postmaster, syscall.SIGSTOP))
	queued := a.ConnectionsQueue(c.ctx)
	a.must(syscall.Kill(postmaster, syscall.SIGCONT))
	if !queued {
		t.Error("the connection has not waited")
	}
	eventually.True(t, "an answer again", answered)
}

func TestRestrictionsAreFoundAndUndone(t *testing.T) {
	c, a := openPrimary(t)
	a.must(a.sql(c.ctx, `create database "it's"`))
	const readOnly = " set default_transaction_read_only = "

	for sql, find := range map[string]func(context.Context, []string) (model.Restriction, error){
		"alter system" + readOnly + "on":                a.ReadOnlyDefault,
		"alter role all" + readOnly + "true":            a.ReadOnlyDefault,
		`alter database "it's"` + readOnly + "1":        a.ReadOnlyDefault,
		`alter database "it's" allow_connections false`: a.ClosedDatabases,
	} {
		before, err := a.LoginSettingsVersion(c.ctx)
		a.must(err)
		a.must(a.sql(c.ctx, sql))
		after, err := a.LoginSettingsVersion(c.ctx)
		if err != nil || (before == after && !strings.Contains(sql, "system")) {
			t.Errorf("%s: the version is still %q: %v", sql, after, err)
		}

		both, err := find(c.ctx, []string{"it's", "postgres"})
		if err != nil || (both.Origin == "") != strings.Contains(sql, "database") {
			t.Errorf("%s: for two databases: %+v, %v", sql, both, err)
		}
		found, err := find(c.ctx, []string{"it's"})
		if err != nil || found.Origin == "" {
			t.Fatalf("%s: not found: %v", sql, err)
		}

		a.must(a.sql(c.ctx, found.Undo))
		found, err = find(c.ctx, []string{"it's"})
		if err != nil || found.Origin != "" {
			t.Fatalf("%s: after the undo: %+v, %v", sql, found, err)
		}
	}
	_, err := a.ClosedDatabases(c.ctx, nil)
	a.must(err)
}

func TestRunningDropIsNotUnfinished(t *testing.T) {
	c, a := openPrimary(t)
	a.must(a.sql(c.ctx, "create database books"))

	// DROP DATABASE waits for a checkpoint after it has marked the database.
	checkpointer := a.queryInt("select pid from pg_stat_activity where backend_type = 'checkpointer'")
	a.must(syscall.Kill(checkpointer, syscall.SIGSTOP))
	defer func() { a.must(syscall.Kill(checkpointer, syscall.SIGCONT)) }()
	dropped := make(chan error, 1)
	go func() { dropped <- a.sql(c.ctx, "drop database books") }()
	eventually.True(t, "the database is marked", func() bool {
		return a.queryInt("select datconnlimit from pg_database where datname = 'books'") == -2
	})

	invalid, err := a.InvalidDatabases(c.ctx)
	if err != nil || len(invalid) > 0 {
		t.Errorf("while it runs: %q, %v", invalid, err)
	}

	a.must(a.sql(c.ctx, "select pg_cancel_backend(pid) from pg_stat_activity where query = 'drop database books'"))
	<-dropped
	invalid, err = a.InvalidDatabases(c.ctx)
	if err != nil || len(invalid) != 1 {
		t.Errorf("after it was canceled: %q, %v", invalid, err)
	}
}
