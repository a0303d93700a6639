package backups

import (
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/model"
)

func TestProgress(t *testing.T) {
	const segment = 100
	var p progress
	add := func(second int64, lsn model.LSN, snapshot string, flush uint64, failing bool) {
		point := model.RecoveryPoint{Time: time.Unix(second, 0), Timeline: 1, LSN: lsn}
		p.add(sample{point, snapshot, time.Duration(second), flush}, segment, failing)
	}
	expect := func(what string, through model.LSN, second int64, lsn model.LSN, pending int) {
		t.Helper()
		if p.advance(through); p.archived.Time.Unix() != second || p.archived.LSN != lsn || len(p.pending) != pending {
			t.Errorf("%s: archived %+v, with %d samples pending", what, p.archived, len(p.pending))
		}
	}
	add(1, 110, "a", 0, false)
	add(2, 150, "b", 0, false)
	add(3, 210, "c", 0, false)
	if p.pending[0].taken != 1 {
		t.Error("merging samples hides how long the first commit has waited")
	}
	expect("the first segment is archived", 200, 2, 150, 1)
	add(4, 310, "c", 0, false)
	expect("idle, but the last commit is not archived", 200, 2, 150, 1)
	expect("it is archived", 300, 4, 210, 0)
	add(5, 320, "c", 0, false)
	expect("idle", 300, 5, 210, 0)
	add(6, 320, "c", 0, true)
	expect("idle while archiving fails", 300, 5, 210, 0)
	add(7, 330, "d", 42, false)
	add(8, 340, "e", 0, false)
	if expect("flushing", 300, 5, 210, 1); p.flushed != 0 || p.flushing() != 42 {
		t.Errorf("flushed %d, flushing %d", p.flushed, p.flushing())
	}
	if expect("flushed", 400, 8, 340, 0); p.flushed != 42 {
		t.Errorf("flushed %d", p.flushed)
	}
	for n := range model.LSN(2 * maxPending) {
		add(9, 410+n*segment, n.String(), 0, true)
	}
	expect("a long outage", 400, 8, 340, maxPending)
}

func TestOnHistory(t *testing.T) {
	h := model.TimelineHistory{{Timeline: 1, End: 100}, {Timeline: 3, End: 1 << 60}}
	for p, kept := range map[model.RecoveryPoint]bool{
		{Timeline: 1, LSN: 100}: true, {Timeline: 1, LSN: 101}: false, {Timeline: 2, LSN: 50}: false,
		{Timeline: 3, LSN: 500}: true,
	} {
		if (onHistory(p, h) == p) != kept {
			t.Errorf("%+v: kept = %v", p, !kept)
		}
	}
}

func TestKeepDamage(t *testing.T) {
	known := []model.BaseBackup{{ID: "expired"}, {ID: "damaged", Unusable: "x", BadFile: "f"}, {ID: "locked", Size: 1}}
	listed := []model.BaseBackup{{ID: "damaged"}, {ID: "locked", Unusable: "key"}, {ID: "odd", Unusable: "y"}, {ID: "new"}}
	want := []model.BaseBackup{known[1], {ID: "locked", Size: 1, Unusable: "key"}, {ID: "new"}}
	if got := keepDamage(listed, known); !reflect.DeepEqual(got, want) {
		t.Errorf("got %+v", got)
	}
}

func TestLastWords(t *testing.T) {
	c := &model.Cluster{
		Status: model.Status{
			Data: model.Data{
				Backups: model.BackupStates{
					model.FirstRepository: {Archived: model.RecoveryPoint{Time: time.Unix(1, 0), LSN: 5}},
				},
			},
		},
	}
	reported := model.ArchiveStatus{Archived: model.RecoveryPoint{Time: time.Unix(9, 0), LSN: 5}}
	for age, want := range map[int64]bool{0: false, 60_000: true} {
		live := []api.LiveStatus{{
			Incarnation: "a", State: api.StateRunning, AgeMs: age,
			InstanceDetails: model.InstanceDetails{Repository: reported},
		}}
		if _, news := lastWords(c.Repository(model.FirstRepository), "a", live); news != want {
			t.Errorf("with a heartbeat of %d ms ago: %v", age, news)
		}
		if _, news := lastWords(c.Repository(model.FirstRepository), "b", live); news {
			t.Error("the point of a former primary was taken")
		}
	}
}

// The event about a gap names the end of the recovery window, which an earlier gap may have set.
func TestGapEventNamesEndOfWindow(t *testing.T) {
	point := func(n int64) model.RecoveryPoint {
		return model.RecoveryPoint{Time: time.Unix(n, 0), Timeline: 1, LSN: model.LSN(n)}
	}
	first := model.ArchiveGap{After: point(10), From: 11, Until: 20}
	second := model.ArchiveGap{After: point(30), From: 31, Until: 40}
	known := model.Series{Backups: []model.BaseBackup{{Timeline: 1, Start: 1, End: 2, Finished: time.Unix(2, 0)}}}

	for want, gaps := range map[string][]model.ArchiveGap{"00:00:30Z": {second}, "00:00:10Z": {first, second}} {
		found := known
		found.Gaps = gaps
		events := damageEvents(model.Event{}, known, found, false)
		if len(events) != 1 || !strings.HasSuffix(events[0].Message, want) {
			t.Errorf("events = %+v; want one that ends with %s", events, want)
		}
	}
}
