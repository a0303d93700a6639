package top

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"
	"unicode"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/api/pgview"
	"github.com/pgctl/pgctl/model"
)

func TestEntries(t *testing.T) {
	client := func(pid int, state string, blockers ...int) pgview.Process {
		return pgview.Process{
			PID: pid, Type: pgview.TypeClient, State: state, BlockedBy: blockers, Query: fmt.Sprint("q", pid),
		}
	}
	processes := []pgview.Process{
		{PID: 1, Type: "checkpointer", Write: new(int64(8192))},
		{PID: 2, Type: "walwriter"},
		client(3, "active", 5),
		client(4, "idle"), // holds a session-level advisory lock
		client(5, "active", 4),
		client(6, "idle"),
		client(7, "active", 8), // a deadlock
		client(8, "active", 7),
		client(9, "active", 0), // waits for a prepared transaction
	}
	for view, want := range map[View]string{
		{Sort: "pid"}:               "1 4 >5 >>3 9 7 >8",
		{Sort: "pid", All: true}:    "1 2 4 >5 >>3 6 9 7 >8",
		{Sort: "pid", Search: "Q5"}: "4 >5",
	} {
		var got []string
		for _, e := range view.entries(processes) {
			got = append(got, fmt.Sprint(strings.Repeat(">", e.depth), e.PID))
		}
		if strings.Join(got, " ") != want {
			t.Errorf("%+v: got %v, want %s", view, got, want)
		}
	}
}

func TestTableShowsApplicationAndClient(t *testing.T) {
	cells := entry{Process: pgview.Process{Application: "billing", Client: "10.0.0.7"}}.cells()
	for column, want := range map[string]string{"APPLICATION": "billing", "CLIENT": "10.0.0.7"} {
		if n := slices.Index(processColumns, column); n < 0 || cells[n] != want {
			t.Errorf("column %s of %q is not %q", column, cells, want)
		}
	}
}

func TestReportOfHostileAndMissingValues(t *testing.T) {
	const hostile = "a\x1b]0;title\a\u009b2J\u202e\r\n\tb"
	var b strings.Builder
	Report(&b, pgview.Sample{
		Status: pgview.StatusUnresponsive, Problem: hostile,
		Partitions: []pgview.Partition{{Type: "data", Path: hostile}},
		Processes: []pgview.Process{
			{PID: 7, Type: hostile, Database: hostile, User: hostile, Query: hostile, WaitEvent: hostile},
			{PID: 8},
		},
		Postgres: &pgview.Statistics{
			Replication: []pgview.ReplicationLag{{Name: hostile}}, Vacuums: []pgview.Vacuum{{Database: hostile}},
			Statements: []pgview.Statement{{Query: hostile, User: hostile, Database: hostile}},
		},
	}, []api.PoolerUse{{Host: hostile, Pools: []api.PoolUse{{Database: hostile, Role: hostile}}}},
		View{Sort: "age", All: true})
	if i := strings.IndexFunc(b.String(), func(r rune) bool { return r != '\n' && !unicode.IsGraphic(r) }); i >= 0 {
		t.Errorf("unprintable character at %q", b.String()[i:])
	}
	text := strings.Join(strings.Fields(b.String()), " ")
	for _, want := range []string{
		"CPU - Load - Memory - Sessions -", "data - - - - - - - - a", " 8 - - - - - - - - - - ",
	} {
		if !strings.Contains(text, want) {
			t.Errorf("%q is missing from:\n%s", want, &b)
		}
	}
}

func TestParseAt(t *testing.T) {
	now := time.Date(2026, 3, 2, 0, 10, 0, 0, time.FixedZone("", 3600))
	for text, want := range map[string]string{
		"90s": "90s", "00:05": "2026-03-01T23:05:00Z", "23:59:30": "2026-03-01T22:59:30Z", "yesterday": "",
		"2026-02-01 12:00": "2026-02-01T11:00:00Z", "2026-02-01T12:00:00.5Z": "2026-02-01T12:00:00.5Z",
	} {
		if _, got, err := parseAt(text, now); got != want || (err != nil) != (want == "") {
			t.Errorf("%s: got %q, %v; want %q", text, got, err, want)
		}
	}
}

func TestPrimaryAt(t *testing.T) {
	l := &model.Leadership{History: []model.TimelineRecord{ // an election is in progress
		{Primary: "first", State: model.TimelineSteady, At: time.Unix(10, 0)},
		{Primary: "failed", State: model.TimelineAllocated, At: time.Unix(20, 0)},
		{Primary: "second", State: model.TimelineSteady, At: time.Unix(30, 0)},
	}}
	for at, want := range map[time.Time]model.Incarnation{
		time.Unix(5, 0): "first", time.Unix(25, 0): "first", time.Unix(30, 0): "second", {}: "second",
	} {
		if got := primaryAt(l, at); got != want {
			t.Errorf("at %v: got %s, want %s", at, got, want)
		}
	}
}
