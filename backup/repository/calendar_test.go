package repository

import (
	"os"
	"strings"
	"testing"
	"time"

	"github.com/pgctl/pgctl/model"
)

func TestLongTerm(t *testing.T) {
	type backups = []model.BaseBackup
	monthly := model.Backup{KeepMonthly: 1}
	yearly := model.Backup{KeepYearly: 1}
	for name, c := range map[string]struct {
		policy model.Backup
		change func(backups)
		want   string // the first letter of each backup's rule
	}{
		"neither":             {model.Backup{}, func(backups) {}, "------"},
		"monthly":             {monthly, func(backups) {}, "---m-m"},
		"yearly":              {yearly, func(backups) {}, "-yy---"},
		"the longer counts":   {model.Backup{KeepMonthly: 24, KeepYearly: 2}, func(backups) {}, "myym-m"},
		"a proven one":        {monthly, func(b backups) { b[4].Checked.At = day(1) }, "----mm"},
		"proven months later": {yearly, func(b backups) { b[4].Checked.At = day(1) }, "-yy---"},
		"damaged pages":       {monthly, func(b backups) { b[3].Damage = "x" }, "----mm"},
		"bad":                 {monthly, func(b backups) { b[3].Unusable = "x"; b[5].Unusable = "x" }, "----m-"},
		"gone bad, alone":     {yearly, func(b backups) { b[1].Unusable = "x"; b[1].Detached = true }, "-yy---"},
		"gone bad, replaced":  {yearly, func(b backups) { b[2].Unusable = "x"; b[2].Detached = true }, "-y-y--"},
	} {
		var all backups
		for date := range strings.FieldsSeq("20241231 20250601 20261031 20261101 20261130 20261201") {
			all = append(all, model.BaseBackup{ID: date + "T235959Z"})
		}
		c.change(all)

		var got string
		kept := LongTerm(all, c.policy, day(31))
		for _, b := range all {
			got += (kept[b.ID].Rule + "-")[:1]
		}
		if got != c.want {
			t.Errorf("%s: %s, want %s", name, got, c.want)
		}
	}
}

func TestMonthlyBackupOutlivesItsWAL(t *testing.T) {
	dir := t.TempDir()
	r := fillSeries(t, Access{URL: dir}, "shop/1")
	expect := func(now time.Time, want string) {
		t.Helper()
		check(t, r.expire(model.Backup{Keep: 1, KeepMonthly: 1}, now))
		if got := describeCatalog(r); got != want {
			t.Errorf("at %s: %s, want %s", now, got, want)
		}
	}

	r.restores = []model.Hold{{Backup: idOfDay(1), WAL: true}}
	expect(day(4), "1 unproven, 3 unproven")
	r.restores = nil
	expect(day(4), "1 unproven detached, 3 unproven")
	expect(day(62), "1 unproven detached, 3 unproven")

	// With a later backup, it is the only one of its month, and stays although its record cannot be read.
	later := Record{BaseBackup: model.BaseBackup{ID: idOfDay(35), Timeline: 1, Start: 3 * segment}, SegmentSize: segment}
	check(t, r.write(later.dir()+"/manifest.yaml", nil))
	check(t, commitNext(r, later))
	expect(day(62), "1 unproven detached, 4 unproven")
	check(t, os.Truncate(dir+"/shop/1/"+recordName(idOfDay(1)), 10))
	expect(day(62), "1 bad detached, 4 unproven")
	expect(day(63), "4 unproven")
}
