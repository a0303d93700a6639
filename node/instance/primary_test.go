package instance

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/pgctl/pgctl/node/ha"
	"github.com/pgctl/pgctl/node/model"
	"github.com/pgctl/pgctl/provision/postgres/config"
)

// TestWhoIsToLeadHurries: its server tries a lost upstream again so soon that its promotion does not wait for that. Whoever
// follows afterwards does not keep a processor busy while there is no leader.
func TestWhoIsToLeadHurries(t *testing.T) {
	b := newBench(t)
	s := b.started(true)
	soon := func() bool {
		conf, err := os.ReadFile(filepath.Join(s.pg.PGData(), "postgresql.conf"))
		if err != nil {
			t.Fatal(err)
		}
		return strings.Contains(string(conf), "wal_retrieve_retry_interval = '10ms'")
	}
	if err := s.assume(b.ctx, func(p *runtimeConfig) { p.Upstream = &upstream{Host: "127.0.0.1", Port: 1, Name: "pgctl.aaaaaaaa@2"} }); err != nil {
		t.Fatal(err)
	}
	b.do(s, ha.Step{Do: ha.Close, Epoch: 2})
	if !soon() {
		t.Error("closed, to lead: it does not hurry")
	}
	b.task.View.Source = &ha.Source{Incarnation: "bbbbbbbb", Epoch: 2, Timeline: 1, Address: "127.0.0.1", Port: freePort(t)}
	b.do(s, ha.Step{Do: ha.Follow, Epoch: 2})
	if soon() {
		t.Error("it follows, and still hurries")
	}
}

// TestTheFirstLeaderLetsMembersIn: a daemon was killed between the first start of a cluster and the role that its members log
// in with. Without it nobody could join, and the cluster would never open.
func TestTheFirstLeaderLetsMembersIn(t *testing.T) {
	b := newBench(t)
	s := b.started(false)
	conn, err := s.pg.Connect(b.ctx, "postgres")
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close(b.ctx)
	if _, err := conn.Exec(b.ctx, "set synchronous_commit = local; drop owned by "+config.ReplicationRole+"; drop role "+config.ReplicationRole); err != nil {
		t.Fatal(err)
	}
	b.task.View.Leadership = model.Leadership{Phase: model.Steady, Epoch: 1, Primary: s.self.Incarnation}
	b.task.View.Server = s.Observe(b.ctx).Server
	if err := s.Tend(b.ctx, b.task); err != nil {
		t.Fatal(err)
	}
	var there bool
	if err := conn.QueryRow(b.ctx, "select exists (select from pg_roles where rolname = $1)", config.ReplicationRole).Scan(&there); err != nil || !there {
		t.Errorf("the role is there: %v, %v", there, err)
	}
}

// TestOverriddenNamesVoidTheProof: ALTER SYSTEM beats our file. A look notices that, without any upkeep, and the confirmation that
// follows puts it right.
func TestOverriddenNamesVoidTheProof(t *testing.T) {
	b := newBench(t)
	s := b.started(false)
	rule := model.SyncRule{Primary: b.self.Incarnation, Version: 1}
	confirm := ha.Step{Do: ha.Confirm, Epoch: 1, Rule: &rule, Joint: &rule}
	proven := func() bool { o := s.Observe(b.ctx); return o.Confirmed != nil && o.Overridden == 0 }
	b.do(s, confirm)
	b.eventually("its rule is not proven", proven)
	err := os.WriteFile(filepath.Join(s.pg.PGData(), "postgresql.auto.conf"), []byte("synchronous_standby_names = '*'\n"), 0o600)
	if err != nil {
		t.Fatal(err)
	}
	b.do(s, ha.Step{Do: ha.Reload})
	b.eventually("it is not noticed", func() bool { o := s.Observe(b.ctx); return o.Confirmed == nil && o.Overridden > 0 })
	b.do(s, confirm)
	b.eventually("it is not put right", proven)
}
