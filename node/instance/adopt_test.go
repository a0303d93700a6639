package instance

import (
	"path/filepath"
	"testing"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/ha"
)

func TestAdoptedSlotIsDroppedBeforeItWasEverMaintained(t *testing.T) {
	b := newFixture(t)
	s := b.startOpen(nil)
	e := s.observer.env
	b.sql(s, "select pg_create_physical_replication_slot(name, true) from unnest('{declared,other}'::text[]) name")

	adopted := b.task.Cluster
	adopted.Spec.Slots = map[string]model.Slot{"declared": {}}
	adopted.Status.FormerOwner = &model.FormerOwner{Members: []model.Member{
		{Host: e.self.Host, Incarnation: e.self.Incarnation, DataDir: filepath.Join(t.TempDir(), "main")},
	}}
	b.must(s.state.updateLocal(func(l *ha.Local) { l.SystemID = "" }))
	b.must(moveIn(e, s.state, &adopted))

	task := b.task // its spec has no slots
	task.View.Leadership = model.Leadership{Phase: model.Steady, Primary: e.self.Incarnation, Epoch: 1}
	task.View.Postgres.Primary = true
	task.View.Postgres.Open = true
	b.must((&permanentSlots{env: e}).Reconcile(b.ctx, task))

	if hasSlot(s.pg, "declared") {
		t.Error("a slot that has left the spec still retains WAL")
	}
	if !hasSlot(s.pg, "other") {
		t.Error("a slot that was never declared has been dropped")
	}
}
