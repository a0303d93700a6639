package model

import (
	"strings"
	"testing"
	"time"
)

// inMarch returns a time in March 2030, whose 2nd is a Saturday.
func inMarch(day, hour, minute int) time.Time {
	return time.Date(2030, time.March, day, hour, minute, 0, 0, time.UTC)
}

func TestNextWindow(t *testing.T) {
	for _, c := range []struct {
		windows   string
		now, want time.Time
	}{
		{"", inMarch(2, 12, 0), inMarch(2, 12, 0)},
		{"01:00-05:00", inMarch(2, 0, 59), inMarch(2, 1, 0)},
		{"01:00-05:00", inMarch(2, 1, 0), inMarch(2, 1, 0)},
		{"01:00-05:00", inMarch(2, 5, 0).Add(59 * time.Second), inMarch(2, 5, 0).Add(59 * time.Second)},
		{"01:00-05:00", inMarch(31, 5, 1), inMarch(32, 1, 0)},
		{"01:00-05:00", inMarch(2, 6, 0).In(time.FixedZone("", -3*3600)), inMarch(3, 1, 0)},
		{"00:00-23:59", inMarch(2, 23, 59), inMarch(2, 23, 59)},
		{"23:00-02:00", inMarch(1, 1, 30), inMarch(1, 1, 30)},
		{"23:00-02:00", inMarch(2, 2, 1), inMarch(2, 23, 0)},
		{"Sat:23:00-02:00", inMarch(2, 1, 0), inMarch(2, 23, 0)},
		{"Sat:23:00-02:00", inMarch(3, 1, 0), inMarch(3, 1, 0)},
		{"Sat:23:00-02:00", inMarch(3, 23, 30), inMarch(9, 23, 0)},
		{"Sat:01:00-05:00 Tue:9:30-9:30", inMarch(3, 0, 0), inMarch(5, 9, 30)},
	} {
		if got := NextWindow(strings.Fields(c.windows), c.now); !got.Equal(c.want) {
			t.Errorf("%q at %v: got %v, want %v", c.windows, c.now, got, c.want)
		}
	}
}

func TestParseWindowErrors(t *testing.T) {
	for text, want := range map[string]string{
		"":                        "is not a maintenance window",
		"01:00":                   "is not a maintenance window",
		"Sat:23:00-Sun:02:00":     "is not a maintenance window",
		"01:00-05:00,06:00-07:00": "is not a maintenance window",
		"Saturday:01:00-05:00":    "unknown weekday",
		"22:00-24:00":             "invalid time",
		"01:60-02:00":             "invalid time",
	} {
		if _, err := ParseWindow(text); CodeOf(err) != CodeInvalid || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: got %v, want %q", text, err, want)
		}
	}
}

// FuzzWindow compares Next with the definition of a window by weekday and time of day.
func FuzzWindow(f *testing.F) {
	for _, text := range []string{"01:00-05:00", " Sat:23:0-2:00 ", "Sun:00:00-23:59", "12:01-12:00", "Mon:", "-"} {
		f.Add(text, uint32(1898640000))
	}
	f.Fuzz(func(t *testing.T, text string, seconds uint32) {
		w, err := ParseWindow(text)
		if err != nil {
			return
		}
		if again, err := ParseWindow(w.String()); err != nil || again != w {
			t.Fatalf("%q is printed as %q, which parses as %v, %v", text, w, again, err)
		}
		isOpen := func(at time.Time) bool {
			minute := at.Hour()*60 + at.Minute()
			on := func(day time.Time) bool { return w.day == "" || w.day == day.Format("Mon") }
			if w.start <= w.end {
				return minute >= w.start && minute <= w.end && on(at)
			}
			return (minute >= w.start && on(at)) || (minute <= w.end && on(at.AddDate(0, 0, -1)))
		}
		now := time.Unix(int64(seconds), 0).UTC()
		want := now
		for !isOpen(want) {
			want = want.Truncate(time.Minute).Add(time.Minute)
		}
		if got := w.Next(now); !got.Equal(want) {
			t.Fatalf("%s at %v: got %v, want %v", w, now, got, want)
		}
	})
}

func TestMaintenanceWait(t *testing.T) {
	now := inMarch(2, 12, 0)
	closed := []string{"01:00-05:00"}
	open := []string{"11:00-13:00"}
	running := []Rollout{{Cluster: "other", Work: WorkUpgrade, Running: true}}
	failed := func(team, change string, ago time.Duration) Maintenance {
		return Maintenance{Rollouts: []Rollout{
			{Cluster: "other", Team: team, Changes: []string{change}, Failure: "no", FailedAt: now.Add(-ago)},
		}}
	}
	for _, c := range []struct {
		name    string
		m       Maintenance
		windows []string
		r       Rollout
		want    WaitCause
	}{
		{name: "no window"},
		{name: "closed", windows: closed, want: WaitWindow},
		{name: "default", m: Maintenance{DefaultWindows: closed}, want: WaitWindow},
		{name: "the manifest wins", m: Maintenance{DefaultWindows: closed}, windows: open},
		{name: "disabled", m: Maintenance{IgnoreWindows: true}, windows: closed},
		{name: "waived", windows: closed, r: Rollout{Now: true}},
		{name: "closed meanwhile", windows: closed, r: Rollout{Running: true}},
		{name: "no worker", m: Maintenance{Workers: 1, Rollouts: running}, r: Rollout{Now: true}, want: WaitWorkers},
		{name: "a worker", m: Maintenance{Workers: 2, Rollouts: running}},
		{name: "own team failed", m: failed("acme", "a", 100*time.Hour), r: Rollout{Now: true}, want: WaitFailure},
		{name: "another change failed", m: failed("acme", "c", 0)},
		{name: "both failed", m: failed("acme", "a", 0), r: Rollout{Failure: "no"}},
		{name: "another team failed", m: failed("zeta", "b", time.Minute), want: WaitFailure},
		{name: "another team failed long ago", m: failed("zeta", "b", time.Hour)},
	} {
		c.r.Cluster = "shop"
		c.r.Changes = []string{"a", "b"}
		var got Wait
		cluster := &Cluster{Name: "shop", Team: "acme", Spec: ClusterSpec{MaintenanceWindows: c.windows}}
		if w := c.m.Wait(cluster, c.r, now); w != nil {
			got = *w
		}
		if got.For != c.want {
			t.Errorf("%s: got %+v, want %q", c.name, got, c.want)
		}
		if got.For == WaitFailure && c.m.Rollouts[0].Team != "acme" &&
			(got.Cluster != "" || strings.Contains(got.Message, "cluster other")) {
			t.Errorf("%s: %+v names the cluster", c.name, got)
		}
	}
}
