package backups

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pgctl/pgctl/model"
)

func onDay(day int) time.Time { return time.Date(2025, 12, day, 0, 0, 0, 0, time.UTC) }

func pointOnDay(day int) model.RecoveryPoint {
	return model.RecoveryPoint{Time: onDay(day), Timeline: 1, LSN: model.LSN(100 * day)}
}

// seriesOfDays returns a series that is archived up to one day and has backups of others, whose IDs are the UID and
// the day. Unless by is empty, it has ended a day after that.
func seriesOfDays(uid string, by model.SeriesEnd, archived int, backups ...int) model.SeriesEntry {
	e := model.SeriesEntry{Cluster: "shop", EndedBy: by, Series: model.Series{UID: uid, Archived: pointOnDay(archived)}}
	if by != "" {
		e.Ended = onDay(archived + 1)
	}
	for _, day := range backups {
		end := pointOnDay(day).LSN
		e.Backups = append(e.Backups, model.BaseBackup{
			ID: fmt.Sprintf("%s%02d", uid, day), Timeline: 1, Start: end - 10, End: end, Finished: onDay(day),
		})
	}
	return e
}

func withGap(e model.SeriesEntry, after int) model.SeriesEntry {
	e.Gaps = []model.ArchiveGap{{After: pointOnDay(after), Until: pointOnDay(after).LSN + 50, Reason: "it is missing"}}
	return e
}

func TestChooseAmongAllSeries(t *testing.T) {
	type history = []model.SeriesEntry
	at := func(day int) model.Clone { return model.Clone{Time: onDay(day)} }
	all := history{
		seriesOfDays("c", "", 22, 20), withGap(seriesOfDays("b", model.EndedByRepository, 17, 10, 15), 12),
		seriesOfDays("a", model.EndedByUpgrade, 6, 2, 4),
	}
	undone := history{seriesOfDays("a", "", 9, 2), seriesOfDays("b", model.EndedByUndo, 6, 4)}
	undone[0].Unused = []model.UnusedPeriod{{After: pointOnDay(3), Until: onDay(8)}}
	broken := history{withGap(seriesOfDays("a", "", 9, 2), 4)}
	damaged := history{seriesOfDays("a", "", 9, 2, 4)}
	damaged[0].Backups[1].Unusable = "a part is missing"
	drilled := history{seriesOfDays("a", "", 9, 2)}
	drilled[0].Backups[0].Checked = model.Verdict{At: onDay(3), Reason: "a table is missing"}
	scarred := history{withGap(seriesOfDays("a", "", 9, 2, 6), 4)}
	scarred[0].Backups[1].Damage = "invalid checksum"
	for name, c := range map[string]struct {
		history history
		target  model.Clone
		want    string
	}{
		"latest":            {all, model.Clone{}, "backup c20 "},
		"not yet archived":  {all, at(25), "backup c20 "},
		"other repository":  {all, at(16), "backup b15 "},
		"before a gap":      {all, at(12), "backup b10 "},
		"in a gap":          {all, at(13), "gap in the WAL archive: it is missing), and the next begins at 2025-12-15"},
		"before an upgrade": {all, at(3), "from before a major upgrade"},
		"by LSN":            {all, model.Clone{LSN: 450}, "backup a04 "},
		"between series":    {all, at(7), "one ends at 2025-12-06T00:00:00Z (LSN 0/258; then came a major upgrade)"},
		"too early":         {all, at(1), "precedes the recovery window of shop, which begins at 2025-12-02"},
		"named tail":        {all, model.Clone{Time: onDay(7), UID: "a"}, "not known to be complete"},
		"named, too late":   {all, model.Clone{Time: onDay(8), UID: "a"}, "lies outside"},
		"named, in a gap":   {all, model.Clone{Time: onDay(13), UID: "b"}, "lies outside"},
		"named backup":      {all, model.Clone{Time: onDay(5), Backup: "a02"}, "backup a02 "},
		"backup too late":   {all, model.Clone{Time: onDay(3), Backup: "a04"}, "precedes"},
		"unknown backup":    {all, model.Clone{Backup: "x"}, "has no backup x"},
		"before a restore":  {undone, at(3), "backup a02 "},
		"the undone data":   {undone, at(5), "backup b04 "},
		"during an undo":    {undone, at(7), "lies outside"},
		"after an undo":     {undone, at(8), "backup a02 "},
		"latest after gap":  {broken, model.Clone{}, "no backup of shop reaches its latest data"},
		"now, after a gap":  {broken, at(10), "lies outside"},
		"unusable backup":   {damaged, at(5), "backup a02 "},
		"failed drill":      {drilled, at(5), "a table is missing (to try it all the same, add --backup a02)"},
		"bad but named":     {drilled, model.Clone{Backup: "a02"}, "which is bad: a table is missing"},
		"damage after gap":  {scarred, model.Clone{}, "a06 of shop (0 B, which is suspect: it has an invalid checksum)"},
		"no backup yet":     {append(history{seriesOfDays("d", "", 25)}, all[2]), model.Clone{}, "reaches its latest data"},
		"nothing":           {nil, at(5), "no usable backup"},
	} {
		c.target.Cluster = "shop"
		chosen, err := choose(c.history, c.target)
		got := fmt.Sprint(err)
		origin := &model.Origin{Clone: c.target}
		if err == nil {
			got = chosen.use(origin)
		}
		if !strings.Contains(got, c.want) || origin.Archived != chosen.Archived {
			t.Errorf("%s: %s, want %q", name, got, c.want)
		}
		if name == "unusable backup" && origin.Backup != "a02" {
			t.Error("the job would choose the unusable backup")
		}
	}
}

func TestRetentionOfEarlierSeries(t *testing.T) {
	type history = []model.SeriesEntry
	now := seriesOfDays("b", "", 29, 20, 25)
	old := seriesOfDays("a", model.EndedByUpgrade, 18, 2, 8, 14)
	lost := seriesOfDays("a", model.EndedByLoss, 23, 2)
	damaged := seriesOfDays("b", "", 29, 20, 25)
	damaged.Backups[1].Unusable = "a part is missing"
	lost.Added = onDay(24)
	for name, c := range map[string]struct {
		retention
		want string // the backups of the last series that remain
	}{
		"default":           {retention{history: history{now, old}}, "a02 a08 a14"},
		"count":             {retention{history: history{now, old}, policy: model.Backup{Keep: 3}}, "a14"},
		"count is reached":  {retention{history: history{now, old}, policy: model.Backup{Keep: 2}}, ""},
		"days":              {retention{history: history{now, old}, policy: model.Backup{KeepDays: 20}}, "a08 a14"},
		"days have passed":  {retention{history: history{now, old}, policy: model.Backup{KeepDays: 10}}, ""},
		"count beyond days": {retention{history: history{now, old}, policy: model.Backup{Keep: 3, KeepDays: 1}}, "a14"},
		"unusable ones":     {retention{history: history{damaged, old}, policy: model.Backup{Keep: 2}}, "a14"},
		"no new backup yet": {
			retention{history: history{seriesOfDays("b", "", 29), old}, policy: model.Backup{Keep: 1}}, "a02 a08 a14",
		},
		"undone data": {
			retention{history: history{seriesOfDays("b", "", 29, 1, 25), old}, policy: model.Backup{KeepDays: 15}}, "a14",
		},
		"in the same directory": {
			retention{history: history{seriesOfDays("a", "", 29, 2, 8, 14, 20), old}, policy: model.Backup{Keep: 4}},
			"a02 a08 a14",
		},
		"just lost":       {retention{history: history{now, lost}, policy: model.Backup{Keep: 1}}, "a02"},
		"purged":          {retention{history: history{old}, policy: model.Backup{KeepDays: 1}, until: onDay(31)}, "a14"},
		"purged long ago": {retention{history: history{old}, until: onDay(29)}, ""},
	} {
		e := c.history[len(c.history)-1]
		next, expired := c.expire(e, onDay(30))
		var left []string
		for _, b := range next.Backups {
			left = append(left, b.ID)
		}
		gone := len(e.Backups) - len(left)
		if got := strings.Join(left, " "); got != c.want || expired != (gone > 0) ||
			(expired && next.Expiry.Through != e.Backups[gone-1].ID) {
			t.Errorf("%s: %q remain with %+v (%t), want %q", name, got, next.Expiry, expired, c.want)
		}
	}
}

func TestSoundBackupInEitherRepository(t *testing.T) {
	suspicion := model.Suspicion{Reason: "x", Hidden: true}
	first, second := seriesOfDays("a", "", 9, 4, 6), seriesOfDays("a", "", 9, 2, 7)
	first.RepositoryName = model.FirstRepository
	second.RepositoryName = model.SecondRepository
	first.Backups[0].Suspicion = suspicion
	first.Backups[1].Suspicion = suspicion
	second.Backups[1].Suspicion = suspicion
	expect := func(want string) {
		t.Helper()
		chosen, err := choose([]model.SeriesEntry{first, second}, model.Clone{})
		if plan := chosen.use(&model.Origin{}); err != nil || !strings.Contains(plan, want) {
			t.Errorf("the plan is %q, %v; want %q", plan, err, want)
		}
	}

	expect("backup a02")
	second.Backups[0].Suspicion = suspicion
	expect("which is suspect: x")
}

func TestEarlierSeriesKeepsSoundBackup(t *testing.T) {
	old := seriesOfDays("a", model.EndedByUpgrade, 18, 2, 8, 14)
	old.Backups[2].Suspicion.Reason = "x"
	r := retention{history: []model.SeriesEntry{seriesOfDays("b", "", 29, 20), old}, policy: model.Backup{Keep: 2}}
	if next, _ := r.expire(old, onDay(30)); !slices.Equal(backupIDs(next.Backups), []string{"a08", "a14"}) {
		t.Errorf("%v remain", backupIDs(next.Backups))
	}
}

// One backup that must stay in an earlier series does not keep the others.
func TestHoldsInEarlierSeries(t *testing.T) {
	for name, c := range map[string]struct {
		change func(old, current *model.BaseBackup)
		want   string
	}{
		"kept":            {func(old, _ *model.BaseBackup) { old.Keep = true }, "a08 detached"},
		"proven lately":   {func(old, _ *model.BaseBackup) { old.Checked.At = onDay(28) }, "a08 a14"},
		"proven long ago": {func(old, _ *model.BaseBackup) { old.Checked.At = onDay(9) }, "a08 detached"},
		"a later is proven": {
			func(old, current *model.BaseBackup) { old.Checked.At = onDay(28); current.Checked.At = onDay(21) }, "",
		},
	} {
		current := seriesOfDays("b", "", 29, 20)
		old := seriesOfDays("a", model.EndedByUpgrade, 18, 2, 8, 14)
		c.change(&old.Backups[1], &current.Backups[0])
		r := retention{history: []model.SeriesEntry{current, old}, policy: model.Backup{Keep: 1}}
		next, _ := r.expire(old, onDay(30))

		var left []string
		for _, b := range next.Backups {
			left = append(left, b.ID)
			if b.Detached && slices.Contains(next.Expiry.Spared, b.ID) {
				left = append(left, "detached")
			}
		}
		r.history[1] = next
		if _, again := r.expire(next, onDay(30)); strings.Join(left, " ") != c.want || (again && c.want != "") {
			t.Errorf("%s: %v remain, and more expire: %t; want %q", name, left, again, c.want)
		}
	}
}

func TestRetentionOfEarlierDumps(t *testing.T) {
	old := seriesOfDays("a", model.EndedByPurge, 18, 2)
	old.Dumps = []model.Dump{{ID: "one", Finished: onDay(3)}, {ID: "two", Finished: onDay(4)}}
	for _, c := range []struct {
		retention
		want []string
	}{
		{retention{dumps: "1 week"}, []string{"one"}},
		{retention{dumps: "1 week", until: onDay(29)}, []string{"one", "two"}},
		{retention{until: onDay(29)}, nil},
	} {
		c.history = []model.SeriesEntry{old}
		if next, _ := c.expire(old, onDay(30)); !slices.Equal(next.Expiry.Dumps, c.want) || len(next.Dumps)+len(c.want) != 2 {
			t.Errorf("%q until %v: %v expire, want %v", c.dumps, c.until, next.Expiry.Dumps, c.want)
		}
	}
	old.Backups = nil
	old.Archived = model.RecoveryPoint{}
	if _, expired := (retention{history: []model.SeriesEntry{old}}).expire(old, onDay(30)); expired {
		t.Error("a series with only dumps that are kept expires over and over")
	}
}

func TestMonthlyBackupOutlivesItsSeries(t *testing.T) {
	old := seriesOfDays("a", model.EndedByPurge, 18, 2, 8, 14)
	for i, b := range old.Backups {
		old.Backups[i].ID = b.Finished.Format("20060102T150405Z")
	}
	r := retention{history: []model.SeriesEntry{old}, policy: model.Backup{KeepMonthly: 1}, until: onDay(20)}

	next, _ := r.expire(old, onDay(30))
	if len(next.Backups) != 1 || !next.Backups[0].Detached || !slices.Contains(next.Expiry.Spared, old.Backups[0].ID) {
		t.Errorf("%+v remain with %+v", next.Backups, next.Expiry)
	}
	if last, expired := r.expire(next, onDay(70)); !expired || len(last.Backups)+len(last.Expiry.Spared) > 0 {
		t.Errorf("after its time, %+v remain with %+v", last.Backups, last.Expiry)
	}
}

func TestSetAsideSeriesAreChosenOnlyByName(t *testing.T) {
	aside := seriesOfDays("a", model.EndedBySetAside, 9, 2, 8)
	aside.UID = "a-aside-x"
	aside.Branch = &model.Branch{Backups: []string{"a08"}}
	history := []model.SeriesEntry{seriesOfDays("a", "", 22, 20), aside}

	for name, c := range map[string]struct {
		target model.Clone
		want   string // UID
	}{
		"latest":               {model.Clone{}, "a"},
		"a time that it has":   {model.Clone{Time: onDay(5)}, ""},
		"a backup it borrowed": {model.Clone{Backup: "a02"}, ""},
		"its own backup":       {model.Clone{Backup: "a08"}, aside.UID},
		"its UID":              {model.Clone{UID: aside.UID}, aside.UID},
	} {
		if chosen, err := choose(history, c.target); chosen.UID != c.want {
			t.Errorf("%s: chose %q instead of %q: %v", name, chosen.UID, c.want, err)
		}
	}

	r := retention{history: history, policy: model.Backup{Keep: 1}}
	if _, expired := r.expire(aside, onDay(400)); expired {
		t.Error("a later backup has displaced it")
	}
}
