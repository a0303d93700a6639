package instance

import (
	"context"
	"fmt"
	"testing"

	"github.com/jackc/pgx/v5"

	"github.com/pgctl/pgctl/internal/testscope"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/ha"
)

// Steps succeed even if the spec has pg_hba.conf lines that PostgreSQL rejects.
func TestRejectedSpecDoesNotBlockSteps(t *testing.T) {
	b := newFixture(t)
	s := b.start(true)
	if err := s.config.update(b.ctx, func(rc *runtimeConfig) { rc.Open = true }); err != nil {
		t.Fatal(err)
	}
	b.task.Cluster.Spec.HBA = []string{"hostssl all all 0.0.0.0/0 peer"}
	s.cluster.update(b.task)
	if refused, err := s.config.apply(b.ctx); model.CodeOf(refused) != model.CodeInvalid || err != nil {
		t.Fatalf("apply() = %v, %v; want only a rejection", refused, err)
	}
	s = b.open()
	up := &upstream{Host: "127.0.0.1", Port: 1, Name: "pgctl.aaaaaaaa@2"}
	b.must(s.config.update(b.ctx, func(rc *runtimeConfig) { rc.Upstream = up }))
	b.do(s, ha.Step{Action: ha.Detach, Epoch: 4})
	if s.trial.loaded != nil && len(s.trial.loaded.HBA) > 0 {
		t.Error("spec recorded as loaded although a closed instance does not load its pg_hba.conf lines")
	}
	if err := s.config.update(b.ctx, func(rc *runtimeConfig) { rc.Open = true }); err != nil {
		t.Errorf("open: %v", err)
	}
}

// When clients use up max_wal_senders, some are terminated to make room for the agent and cluster members.
func TestWALSendersAreReservedForMembers(t *testing.T) {
	b := newFixture(t)
	b.task.Cluster.Spec.Parameters = map[string]string{"max_wal_senders": "10"}
	s := b.start(false)
	if err := s.config.update(b.ctx, func(rc *runtimeConfig) {
		rc.SyncNames = ""
		rc.Open = true
	}); err != nil {
		t.Fatal(err)
	}
	conn, err := s.pg.Connect(b.ctx, "postgres")
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close(b.ctx)
	if _, err := conn.Exec(b.ctx, "create role reader login replication superuser password 'secret'"); err != nil {
		t.Fatal(err)
	}
	read := func() error {
		const options = "user=reader password=secret dbname=postgres replication=database sslmode=require"
		c, err := pgx.Connect(b.ctx, fmt.Sprintf("host=127.0.0.1 port=%d %s", b.task.Cluster.Status.Port, options))
		if err == nil {
			t.Cleanup(func() { _ = c.Close(context.WithoutCancel(b.ctx)) })
		}
		return err
	}
	if err := s.pg.Close(); err != nil { // as after a restart of the daemon
		t.Fatal(err)
	}
	for range 10 {
		if err := read(); err != nil {
			t.Fatal(err)
		}
	}
	if err := read(); err == nil {
		t.Fatal("max_wal_senders is not exhausted")
	}
	if o := s.Observe(b.ctx); o.State != ha.Running {
		t.Errorf("state = %s (%s), want running", o.State, o.Detail)
	}
	if err := s.senders.reserveForMembers(b.ctx, b.task); err != nil {
		t.Fatal(err)
	}
	for range reservedSenders {
		if err := read(); err != nil {
			t.Errorf("no free WAL sender: %v", err)
		}
	}
}

// PostgreSQL's default WAL size limits are too small for large segments.
func TestLargeWALSegments(t *testing.T) {
	testscope.RareCase(t)
	b := newFixture(t)
	b.task.Cluster.Spec.InitDB = map[string]string{"wal-segsize": "64"}
	if size := b.show(b.start(false), "min_wal_size"); size != "320MB" {
		t.Errorf("min_wal_size is %s", size)
	}
}
