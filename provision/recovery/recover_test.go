package recovery

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/model"
)

func TestChooseInstallation(t *testing.T) {
	a := head{"a/1", ""}
	b := head{"b/2", "a/1"}
	c := head{"c/3", "b/2"}
	other := head{"x/9", ""}
	for _, test := range []struct {
		what           string
		heads          []head
		start, resumed string
		want           string
	}{
		{"one", []head{a}, "", "", "a/1"},
		{"after two more losses", []head{a, b, c}, "", "", "c/3"},
		{"with the first kit", []head{a, b, c, other}, "a", "", "c/3"},
		{"repeated in c", []head{a, b, c}, "a", "b", "b/2"},
		{"repeated in b without a kit", []head{a, b, other}, "", "a", "a/1"},
		{"unrelated", []head{a, other}, "", "", "their newest are a/1, x/9"},
		{"a rehearsal", []head{{"a/5", ""}, b}, "a", "", "a/5"},
		{"a rehearsal, without a kit", []head{{"a/5", ""}, b}, "", "", "their newest are a/5, b/2"},
		{"recovered twice", []head{a, b, {"d/4", "a/1"}}, "a", "", "their newest are b/2, d/4"},
	} {
		h, err := chooseInstallation(test.heads, test.start, test.resumed)
		if (err == nil && string(h.name) != test.want) || (err != nil && !strings.Contains(model.Message(err), test.want)) {
			t.Errorf("%s: %v, %v", test.what, h, err)
		}
	}
}

func atMinute(n int) time.Time { return time.Date(2026, 12, 1, 0, n, 0, 0, time.UTC) }

// lostBetween returns a series that can be restored between two minutes. It has no backup if from is 0.
func lostBetween(uid string, by model.SeriesEnd, from, to int) lostSeries {
	s := lostSeries{current: by == model.EndedByLoss}
	s.Cluster = "shop"
	s.UID = uid
	s.EndedBy = by
	s.Ended = atMinute(to)
	s.Archived = (model.RecoveryPoint{Time: atMinute(to), Timeline: 1, LSN: model.LSN(to)})
	if from > 0 {
		s.Backups = []model.BaseBackup{{Finished: atMinute(from), Timeline: 1, Start: model.LSN(from), End: model.LSN(from)}}
	}
	return s
}

func TestChooseLostSeries(t *testing.T) {
	now := lostBetween("now", model.EndedByLoss, 30, 40)
	empty := lostBetween("now", model.EndedByLoss, 0, 40)
	old := func(by model.SeriesEnd) lostSeries { return lostBetween("old", by, 10, 20) }
	short := now
	broken := now
	unread := now
	moved := old(model.EndedByRepository)
	short.short = model.RecoveryPoint{Time: atMinute(45), LSN: 45}
	unread.unread = "not mounted"
	moved.UID = "now"
	broken.Gaps = []model.ArchiveGap{{After: model.RecoveryPoint{Time: atMinute(35), LSN: 35}, Until: 38}}
	restored := model.Clone{Cluster: "shop", UID: "old", Time: atMinute(15)}
	for _, test := range []struct {
		history []lostSeries
		origin  model.Clone
		minute  int
		want    string
	}{
		{[]lostSeries{now, old(model.EndedByRestore)}, restored, 0, "now to its end"},
		{[]lostSeries{empty, old(model.EndedByRestore)}, restored, 0, "old to 15"},
		{[]lostSeries{empty, old(model.EndedByUpgrade)}, model.Clone{}, 0, "old to its end"},
		{[]lostSeries{empty, moved, old(model.EndedByRestore)}, restored, 0, "now to its end"},
		{[]lostSeries{empty, old(model.EndedByPurge)}, model.Clone{}, 0, "it had no backup"},
		{[]lostSeries{empty, old(model.EndedByUndo)}, model.Clone{}, 0, "it had no backup"},
		{[]lostSeries{moved, old(model.EndedByRestore)}, restored, 0, "it had no backup"},
		{nil, model.Clone{}, 0, "it had no backup"},
		{[]lostSeries{short}, model.Clone{}, 0, "has lost its end"},
		{[]lostSeries{broken}, model.Clone{}, 0, "gap in the WAL archive"},

		{[]lostSeries{now, old(model.EndedByUpgrade)}, model.Clone{}, 35, "now to 35"},
		{[]lostSeries{now, old(model.EndedByUpgrade)}, model.Clone{}, 15, "old to 15"},
		{[]lostSeries{now, old(model.EndedByUpgrade)}, model.Clone{}, 25, "is in no recovery window"},
		{[]lostSeries{now}, model.Clone{}, 50, "now to its end"},
		{[]lostSeries{unread}, model.Clone{}, 50, "now to 50"},
		{[]lostSeries{short}, model.Clone{}, 39, "now to 39"},
		{[]lostSeries{short}, model.Clone{}, 43, "is in no recovery window"},
		{[]lostSeries{broken}, model.Clone{}, 34, "now to 34"},
		{[]lostSeries{broken}, model.Clone{}, 39, "is in no recovery window"},
	} {
		_, target, err := chooseLatest(test.history, test.origin)
		if test.minute > 0 {
			_, target, err = chooseAt(test.history, atMinute(test.minute))
		}
		got := target.UID + " to its end"
		if err != nil {
			got = err.Error()
		} else if target.HasTarget() {
			got = fmt.Sprint(target.UID, " to ", target.Time.Minute())
		}
		if !strings.Contains(got, test.want) {
			t.Errorf("%d series, minute %d: got %q, want %q", len(test.history), test.minute, got, test.want)
		}
	}
}

func TestRecoveryNamesChangedAddresses(t *testing.T) {
	ip := func(service model.Service, address string) model.VirtualIP {
		return model.VirtualIP{Service: service, Address: address}
	}
	n := network{
		hosts: []model.Host{{Address: "10.0.0.102", Subnets: []string{"10.0.0.0/24"}}},
		pools: []model.VirtualIPPool{{First: "10.0.0.100", Last: "10.0.0.110"}},
		clusters: []model.Cluster{{
			Name:   "early",
			Status: model.Status{Port: 5433, VirtualIPs: []model.VirtualIP{ip("primary", "10.0.0.101")}},
		}},
	}
	old := model.Reservation{Port: 5432, PoolerPort: 5433, VirtualIPs: []model.VirtualIP{
		ip("primary", "10.0.0.100"), ip("pooler", "10.0.0.101"), ip("replica", "10.0.0.102"), ip("primary", "10.0.1.100"),
		ip("replica", "10.0.0.7"), ip("pooler", "10.0.0.8"),
	}}
	kept, changes := n.predict(old, model.ClusterSpec{VirtualIPs: map[model.Service][]string{"pooler": {"10.0.0.8"}}})
	want := "its pooler's port will change: 5433 belongs to early; " +
		"the pooler loses virtual IP 10.0.0.101: it belongs to early; " +
		"the replica loses virtual IP 10.0.0.102: it is the address of a host; " +
		"the primary loses virtual IP 10.0.1.100: no host is in its subnet; " +
		"the replica loses virtual IP 10.0.0.7: it is in no pool"
	if got := strings.Join(changes, "; "); got != want || len(kept) != 2 {
		t.Errorf("kept %v; %s", kept, got)
	}
	c := &model.Cluster{Status: model.Status{VirtualIPs: []model.VirtualIP{ip("primary", "10.0.0.105")}}}
	changes, pending := changedVirtualIPs(kept, c)
	if !pending || len(changes) != 2 || changes[0] != "the primary has virtual IP 10.0.0.105 instead of 10.0.0.100" {
		t.Errorf("pending %t: %q", pending, changes)
	}
}

func TestRecoveryNamesNewSuperuserPassword(t *testing.T) {
	for role, want := range map[string]int{"postgres": 0, "app": 1} {
		saved := SavedCluster{Passwords: []api.Secret{{Data: map[string][]byte{model.UsernameKey: []byte(role)}}}}
		if notes := changedPasswords(saved); len(notes) != want {
			t.Errorf("with only the password of %s: got notes %q, want %d", role, notes, want)
		}
	}
}

func TestRecoveryPrefersTheRepositoryThatReachesFurther(t *testing.T) {
	series := func(url string, end model.LSN, unread string) lostSeries {
		s := lostSeries{current: true, unread: unread}
		s.Repository.URL = url
		s.Archived.LSN = end
		s.Ended = time.Unix(int64(end), 0)
		s.RepositoryName = model.RepositoryName(url)
		s.Backups = []model.BaseBackup{{ID: "1", End: 10}}
		return s
	}
	for want, history := range map[string][]lostSeries{
		"first":   {series("first", 50, ""), series("second", 50, "")},
		"first?":  {series("first", 50, ""), series("second", 20, "gone")},
		"second":  {series("first", 20, ""), series("second", 50, "")},
		"second?": {series("first", 50, "gone"), series("second", 50, "")},
	} {
		joinMirrors(history)
		got := history[0].Repository.URL + map[bool]string{true: "?"}[history[0].mirror != ""]
		if got != want || !history[0].Mirrors(history[1].SeriesEntry) {
			t.Errorf("%s comes first, want %s; they end at %s and %s", got, want, history[0].Ended, history[1].Ended)
		}
	}
}
