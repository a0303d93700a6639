package repository

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/pgctl/pgctl/model"
)

func describeCatalog(r *Repository) string {
	var all []string
	for _, b := range must(r.catalog()) {
		text := b.ID[7:8] + " " + b.Verdict().State()
		if b.Detached {
			text += " detached"
		}
		all = append(all, text)
	}
	return strings.Join(all, ", ")
}

func TestVerdictsDecideTheExpiry(t *testing.T) {
	r := fillSeries(t, Access{URL: t.TempDir()}, "shop/1")
	judge := func(n, on int, reason string) {
		check(t, r.StoreVerdicts(map[string]model.Verdict{idOfDay(n): {At: day(on), Reason: reason}}))
	}
	expect := func(on int, want string, segments int) {
		t.Helper()
		check(t, r.expire(model.Backup{Keep: 1}, day(on)))
		if got, wal := describeCatalog(r), must(r.List("00000001")); got != want || len(wal) != segments {
			t.Errorf("%s with %v, want %s with %d segments", got, wal, want, segments)
		}
	}

	judge(1, 4, "")
	judge(3, 4, "a table is missing")
	judge(3, 3, "") // is outdated
	expect(5, "1 proven, 2 unproven, 3 bad", 3)

	judge(3, 6, "")
	r.restores = []model.Hold{{Backup: idOfDay(2), WAL: true}}
	expect(7, "2 unproven, 3 proven", 2)
	r.restores = nil
	expect(7, "3 proven", 1)
	if left := must(r.List(verdictDir)); len(left) != 1 {
		t.Errorf("the verdicts are %v", left)
	}
}

func TestLastProvenBackupOutlivesItsWAL(t *testing.T) {
	r := fillSeries(t, Access{URL: t.TempDir()}, "shop/1")
	check(t, r.StoreVerdicts(map[string]model.Verdict{idOfDay(1): {At: day(1)}}))
	for _, step := range []struct {
		schedule string
		on       int
		want     string
	}{
		{"", 4, "1 proven, 3 unproven"},
		{"0 5 * * 0", 20, "1 proven, 3 unproven"},
		{"", 20, "1 proven detached, 3 unproven"},
		{"", 30, "1 proven detached, 3 unproven"},
	} {
		check(t, r.expire(model.Backup{Keep: 1, VerifySchedule: step.schedule}, day(step.on)))
		if got := describeCatalog(r); got != step.want {
			t.Errorf("%+v: %s", step, got)
		}
	}

	check(t, r.StoreVerdicts(map[string]model.Verdict{idOfDay(3): {At: day(30)}}))
	check(t, r.expire(model.Backup{Keep: 1}, day(30)))
	if got := describeCatalog(r); got != "3 proven" {
		t.Errorf("after a later proof: %s", got)
	}
}

func TestBadBackupsDoNotPileUp(t *testing.T) {
	all := []model.BaseBackup{{ID: "good"}}
	for n := range 4 {
		all = append(all, model.BaseBackup{ID: fmt.Sprint(n), Checked: model.Verdict{At: day(1), Reason: "x"}})
	}
	passed, _ := Retention{Policy: model.Backup{Keep: 2}, Now: day(2)}.Apply(all)
	if !slices.Equal(passed, []string{"0", "1"}) {
		t.Errorf("%v expire", passed)
	}
}

func TestSuspicionIsStored(t *testing.T) {
	r := fillSeries(t, Access{URL: t.TempDir()}, "shop/1")
	for range 2 {
		check(t, r.markSuspects(map[string]model.Suspicion{idOfDay(3): {Reason: "x"}, idOfDay(9): {Reason: "is gone"}}))
	}

	check(t, r.expire(model.Backup{Keep: 1}, day(5)))
	trust := model.Judge(summaries(must(r.catalog())))
	if len(trust) != 2 || !trust[0].Sound() || !trust[1].Suspect() {
		t.Errorf("the remaining backups are %v", trust)
	}
}
