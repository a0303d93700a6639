package logs

import (
	"encoding/json"
	"fmt"
	"net/url"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/peer"
	"github.com/pgctl/pgctl/postgres/control"
	"github.com/pgctl/pgctl/system/userfs"
)

var epoch = time.Date(2026, 3, 1, 12, 0, 0, 0, time.UTC)

// numbered returns the entries from to to-1. Entry n has the message "entry n" and is written n seconds after epoch.
// Every 1000th is an error.
func numbered(from, to int) string {
	var b strings.Builder
	for n := from; n < to; n++ {
		prefix := epoch.Add(time.Duration(n) * time.Second).Format("2006-01-02 15:04:05.000 MST [7] ")
		severity := "LOG"
		if n%1000 == 0 {
			severity = "ERROR"
		}
		fmt.Fprintf(&b, "%s%s:  entry %d\n%[1]sSTATEMENT:  select\n\t1\n", prefix, severity, n)
	}
	return b.String()
}

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func appendTo(t testing.TB, path, text string) {
	t.Helper()
	must(t, os.MkdirAll(filepath.Dir(path), 0o755))
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_APPEND|os.O_CREATE, 0o600)
	must(t, err)
	defer f.Close()
	_, err = f.WriteString(text)
	must(t, err)
}

func newLog(t testing.TB, text string) string {
	path := filepath.Join(t.TempDir(), "postgresql.log")
	appendTo(t, path, text)
	return path
}

func read(t testing.TB, path string, q query) page {
	t.Helper()
	p, err := readLog(t.Context(), userfs.Own, path, time.UTC, q)
	must(t, err)
	return p
}

func messages(p page) (list []string) {
	for _, r := range p.Records {
		list = append(list, r.Entry.Message)
	}
	return list
}

func expect(t *testing.T, got []string, numbers ...int) {
	t.Helper()
	var want []string
	for _, n := range numbers {
		want = append(want, fmt.Sprint("entry ", n))
	}
	if !slices.Equal(got, want) {
		t.Errorf("got %.200q, want %q", got, want)
	}
}

func TestParse(t *testing.T) {
	berlin := time.FixedZone("CET", 3600)
	for text, want := range map[string]api.LogEntry{
		"2026-03-01 12:00:00.000 UTC [7] app@shop psql ERROR:  no\n\tway\n" +
			"2026-03-01 12:00:00.000 UTC [7] app@shop psql STATEMENT:  select 'LOG:  x',\n\tFATAL:  forged\n": {
			Time: epoch, PID: 7, Severity: "ERROR", Session: "app@shop psql", Message: "no\nway",
			Details: "STATEMENT:  select 'LOG:  x',\nFATAL:  forged",
		},
		"2026-03-01 13:00:00 CET [7]: [2-1] 0 shop WARNING:  w\n": {
			Time: epoch, PID: 7, Severity: "WARNING", Session: "[2-1] 0 shop", Message: "w",
		},
		"2026-03-01 17:45:00 +0545 LOG:  l\n": {Time: epoch, Severity: "LOG", Message: "l"},
		"2026-03-01 09:00:00 -03 LOG:  l\n":   {Time: epoch, Severity: "LOG", Message: "l"},
		"PANIC:  \xff\nstill being writ":      {Severity: "PANIC", Message: "?"},
		"backend> FATAL:  f\n":                {Severity: "FATAL", Message: "f"},
		"cp: cannot stat\n":                   {Message: "cp: cannot stat"},
	} {
		s := newScanner(strings.NewReader(text), 0, int64(len(text)), berlin)
		if got, _ := s.scan(); !reflect.DeepEqual(got, want) {
			t.Errorf("%q:\ngot  %+v\nwant %+v", text, got, want)
		}
		if extra, ok := s.scan(); ok {
			t.Errorf("%q has a second entry: %+v", text, extra)
		}
	}
}

func TestTailSinceAndFilters(t *testing.T) {
	path := newLog(t, numbered(0, 6000)) // several windows
	tail := read(t, path, query{Limit: 2})
	expect(t, messages(tail), 5998, 5999)
	expect(t, messages(read(t, path, query{Limit: 9, Severity: "warning"})), 0, 1000, 2000, 3000, 4000, 5000)
	expect(t, messages(read(t, path, query{Limit: 2, Grep: `y 1\d$`})), 18, 19)
	for _, n := range []int{0, 1, 2999, 4321, 5998} {
		expect(t, messages(read(t, path, query{Limit: 2, Since: epoch.Add(time.Duration(n) * time.Second)})), n, n+1)
	}
	if all := messages(read(t, path, query{Limit: 1000, Grep: "0$"})); len(all) != 600 {
		t.Errorf("a tail over all windows has %d entries, want 600", len(all))
	}
	appendTo(t, path, numbered(6000, 6001))
	expect(t, messages(read(t, path, query{Limit: 9, After: &tail.Next})), 6000)
	expect(t, messages(read(t, path+".missing", query{Limit: 9})))
}

// Control characters take six bytes each in JSON.
func TestHugeEntriesFitIntoAnRPC(t *testing.T) {
	path := newLog(t, strings.Repeat("ERROR:  "+strings.Repeat("\x01", 1<<20)+"\n", 5)+numbered(1, 2))
	for _, q := range []query{{Limit: 1000}, {Limit: 1000, After: &position{}}} {
		p := read(t, path, q)
		text, err := json.Marshal(p)
		if err != nil || len(text) > peer.BodyLimit || !p.More || !p.Records[0].Entry.Truncated {
			t.Errorf("page of %d bytes, more %v: %v", len(text), p.More, err)
		}
	}
}

func TestPositionSurvivesRotation(t *testing.T) {
	pg, err := control.NewHandle(control.Options{
		Data: t.TempDir(), Name: "shop-0", Incarnation: "abcdefgh", OSUser: "root", SocketDir: "/tmp",
	})
	must(t, err)
	path := pg.ServerLog()
	fillAndRotate := func(n int) {
		appendTo(t, path, "LOG:  filler")
		must(t, os.Truncate(path, 64<<20))
		appendTo(t, path, "\n"+numbered(n, n+1))
		must(t, pg.RotateLogs(64<<20))
		appendTo(t, path, numbered(n+1, n+2))
	}
	appendTo(t, path, numbered(0, 100))
	start := read(t, path, query{Limit: 1}).Next
	appendTo(t, path, numbered(100, 101))
	fillAndRotate(101)

	var got []string
	for p := (page{Next: start, More: true}); p.More; got = append(got, messages(p)...) {
		p = read(t, path, query{Limit: 9, Grep: "^entry", After: &p.Next})
		if p.Gap {
			t.Error("one rotation made a gap")
		}
	}
	expect(t, got, 100, 101, 102)
	fillAndRotate(103)
	if !read(t, path, query{Limit: 1, After: &start}).Gap {
		t.Error("two rotations made no gap")
	}
}

func TestRotationInProgressRepeatsNothing(t *testing.T) {
	path := newLog(t, numbered(0, 2))
	appendTo(t, path+".1", numbered(0, 1))
	expect(t, messages(read(t, path, query{Limit: 9})), 0, 1)
}

func TestSymbolicLinkIsRefused(t *testing.T) {
	link := filepath.Join(t.TempDir(), "postgresql.log")
	must(t, os.Symlink(newLog(t, "secret\n"), link))
	if p, err := readLog(t.Context(), userfs.Own, link, time.UTC, query{Limit: 1}); err == nil {
		t.Errorf("read %v", messages(p))
	}
}

// Small pages of two instances come out complete and in order.
func TestMergeAcrossPages(t *testing.T) {
	names := []string{"a", "b"}
	paths := []string{newLog(t, numbered(0, 5)+numbered(7, 8)), newLog(t, numbered(5, 7)+numbered(8, 10))}
	c := cursor{Positions: map[string]position{}}
	var got []string
	for more := true; more; {
		var pages []page
		for i, path := range paths {
			pages = append(pages, read(t, path, query{Limit: 2, After: new(c.Positions[names[i]])}))
		}
		var entries []api.LogEntry
		entries, more = mergeForward(names, pages, 3, c)
		for _, e := range entries {
			got = append(got, e.Message)
		}
	}
	expect(t, got, 0, 1, 2, 3, 4, 5, 6, 7, 8, 9)

	// Entry 4 of a is older than anything known of b, so it must not appear without 5 and 6.
	entries, _ := mergeTails(names, []page{read(t, paths[0], query{Limit: 2}), read(t, paths[1], query{Limit: 2})}, 9, c)
	if len(entries) != 2 || entries[0].Message != "entry 8" {
		t.Errorf("merged tails: %+v", entries)
	}
}

func TestInvalidQueries(t *testing.T) {
	for field, value := range map[string]string{
		"grep": "(", "severity": "loud", "limit": "0", "since": "yesterday", "after": "e30",
	} {
		_, _, err := parseQuery(url.Values{field: {value}}, epoch)
		if model.CodeOf(err) != model.CodeInvalid || !strings.HasPrefix(err.Error(), field+": ") {
			t.Errorf("%s=%s: %v", field, value, err)
		}
	}
}

func FuzzScanner(f *testing.F) {
	f.Add(numbered(0, 2))
	f.Add("\tx\nDETAIL:  y\n0000-01-01 00:00:00 +14 [1] LOG:  \xff\n")
	f.Fuzz(func(t *testing.T, text string) {
		s := newScanner(strings.NewReader(text), 0, int64(len(text)), time.UTC)
		for e, ok := s.scan(); ok; e, ok = s.scan() {
			_, err := json.Marshal(e)
			must(t, err)
		}
		if want := strings.LastIndex(text, "\n") + 1; s.offset != int64(want) {
			t.Errorf("consumed %d bytes, want %d", s.offset, want)
		}
	})
}

func TestPasswordsAreNeitherShownNorSearched(t *testing.T) {
	path := newLog(t, `2026-03-01 12:00:00.000 UTC [7] LOG:  statement: create role a password
	's3cret'
2026-03-01 12:00:01.000 UTC [7] ERROR:  role "b" does not exist
2026-03-01 12:00:01.000 UTC [7] STATEMENT:  alter role b password 's3cret'
2026-03-01 12:00:02.000 UTC [8] FATAL:  password authentication failed for user "a"
`)
	p := read(t, path, query{Limit: 10})
	want := []string{
		"statement: create role a password\n'…", `role "b" does not exist`,
		`password authentication failed for user "a"`,
	}
	if !slices.Equal(messages(p), want) || p.Records[1].Entry.Details != "STATEMENT:  alter role b password '…" {
		t.Errorf("got %+v", p.Records)
	}
	if p := read(t, path, query{Limit: 10, Grep: "s3"}); len(p.Records) != 0 {
		t.Errorf("a search found %+v", p.Records)
	}
}
