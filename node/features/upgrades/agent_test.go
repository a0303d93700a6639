package upgrades

import (
	"os"
	"testing"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/postgres/control"
)

func TestRehearsalNeedsRoom(t *testing.T) {
	pg := &control.Instance{Options: control.Options{Data: t.TempDir(), Name: "shop-0", Incarnation: "aaaaaaaa"}}
	if err := os.MkdirAll(pg.Dir(), 0o700); err != nil {
		t.Fatal(err)
	}
	u := &model.Upgrade{Report: model.UpgradeReport{Size: 1 << 62}}
	if err := checkRoom(t.Context(), pg, u); model.CodeOf(err) != model.CodeRefused {
		t.Errorf("got %v, want a refusal", err)
	}
}
