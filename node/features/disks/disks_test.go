package disks

import (
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/health/healthtest"
	"github.com/pgctl/pgctl/postgres/control"
	"github.com/pgctl/pgctl/system/userfs"
)

const mib, gib = 1 << 20, 1 << 30

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func TestEveryFileCountsOnce(t *testing.T) {
	const current = "instances/shop-0/aaaaaaaa/"
	root := t.TempDir()
	want := map[model.UseKind]int64{}
	for path, kind := range map[string]model.UseKind{
		current + "pgdata/base/5/1259":                   model.UseData,
		current + "pgdata/base/pgsql_tmp/pgsql_tmp7.0":   model.UseTemporary,
		current + "pgdata/pg_wal/segment":                model.UseWAL,
		current + "unarchived-1/segment":                 model.UseUnarchivedWAL,
		current + "log/postgresql.log":                   model.UseLogs,
		current + "scratch/pgdata/pg_wal/segment":        model.UseJobs,
		"instances/shop-0/bbbbbbbb.replaced/pgdata/file": model.UseSetAside,
		"instances/moved-0/cccccccc/pgdata/file":         model.UseSetAside,
		"instances/unlocated-0/dddddddd/pgdata/file":     model.UseData,
		"instances/.reserve/0":                           model.UseReserve,
		"wal/shop-0/aaaaaaaa/segment":                    model.UseWAL,
		"space/PG_15_1/5/16384":                          model.UseData,
		"space/PG_15_1/pgsql_tmp/pgsql_tmp7.1":           model.UseTemporary,
		"raft/raft.db":                                   model.UseState,
		"filler":                                         model.UseForeign,
	} {
		path = filepath.Join(root, path)
		must(t, errors.Join(os.MkdirAll(filepath.Dir(path), 0o700), os.WriteFile(path, make([]byte, mib), 0o600)))
		want[kind]++
	}
	must(t, os.Symlink(root, filepath.Join(root, current, "pgdata/link")))

	pg := &control.Handle{Options: control.Options{Name: "shop-0", Incarnation: "aaaaaaaa"}}
	places := []place{
		{kind: poolPlace, path: root, hosted: []string{"shop-0", "unlocated-0"}},
		{kind: dataPlace, path: root + "/instances/shop-0", pg: pg},
		{kind: walPlace, path: root + "/wal/shop-0", pg: pg},
		{kind: tablespacePlace, path: root + "/space/PG_15_1", pg: pg},
	}
	id, err := deviceOf(userfs.Own, root)
	must(t, err)
	usage := model.DiskUsage{SizeBytes: 15*mib + mib/2}
	for _, p := range places {
		p.files = userfs.Own
		p.device = id
		usage.Uses = append(usage.Uses, p.countFiles(t.Context(), places)...)
	}

	got := map[model.UseKind]int64{}
	for _, u := range withRemainder(usage).Totals().Uses {
		got[u.Kind] = u.Bytes / mib
	}
	if !maps.Equal(got, want) {
		t.Errorf("MiB by use = %v, want %v", got, want)
	}
}

func TestIsLow(t *testing.T) {
	for name, c := range map[string]struct {
		free, freeInodes         int64 // percent
		wasLow, playground, want bool
	}{
		"89%":                    {free: 11, freeInodes: 99},
		"90%":                    {free: 10, freeInodes: 99, want: true},
		"back at 89%":            {free: 11, freeInodes: 99, wasLow: true, want: true},
		"back at 88%":            {free: 12, freeInodes: 99, wasLow: true},
		"inodes":                 {free: 99, freeInodes: 10, want: true},
		"playground with 5 GiB":  {free: 5, freeInodes: 99, playground: true},
		"playground with no GiB": {free: 0, freeInodes: 99, playground: true, want: true},
	} {
		d := model.DiskUsage{SizeBytes: 100 * gib, FreeBytes: c.free * gib, Inodes: 100, FreeInodes: c.freeInodes}
		if got := isLow(d, c.wasLow, c.playground); got != c.want {
			t.Errorf("%s: low = %v", name, got)
		}
	}
}

func TestFixFitsWhatFillsTheDisk(t *testing.T) {
	data := model.DiskUse{Kind: model.UseData, Instance: "shop-1", Bytes: 6 * gib}
	for want, uses := range map[string][]model.DiskUse{
		"not pgctl's":         nil,
		"drop or truncate":    {data},
		"slot feed":           {data, {Kind: model.UseSlotWAL, Instance: "shop-1", Name: "feed", Bytes: gib}},
		"its repository":      {data, {Kind: model.UseUnarchivedWAL, Instance: "shop-1", Bytes: gib}},
		"pgctl instance move": {{Kind: model.UseSlotWAL, Instance: "rival-0", Name: "rival_feed", Bytes: 7 * gib}},
	} {
		v := healthtest.Healthy(3, healthRules())
		v.Disks = map[string][]model.DiskUsage{"db1": {withRemainder(model.DiskUsage{
			Mount: "/data", SizeBytes: 8 * gib, FreeBytes: 250 * mib, Low: true, Instances: []string{"rival-0", "shop-1"},
			Uses: uses,
		})}}

		status := healthtest.Status(t, v)
		text, err := json.Marshal(status)
		must(t, err)
		if status.Health != api.LevelDegraded || !strings.Contains(status.Summary, "/data on db1 is 97% full") ||
			!strings.Contains(status.Problems[0].Hint, want) || strings.Contains(string(text), "rival") {
			t.Errorf("want a fix with %q and no other team: %s", want, text)
		}
		if waitsFor, err := status.Outstanding(false); waitsFor != "" || err != nil || !status.Settled() {
			t.Errorf("the warning holds up work: %q, %v", waitsFor, err)
		}
	}
}

func TestReportOfManyInstancesIsBounded(t *testing.T) {
	d := model.DiskUsage{SizeBytes: 1000 * gib}
	for n := range 1000 {
		d.Uses = append(d.Uses, model.DiskUse{Kind: model.UseData, Instance: fmt.Sprint(n), Bytes: gib})
	}
	if uses := withRemainder(d).Uses; len(uses) != 64 || uses[0].Bytes != 937*gib {
		t.Errorf("%d uses, of which the first is %+v", len(uses), uses[0])
	}
}
