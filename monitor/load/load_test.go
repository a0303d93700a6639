package load

import (
	"encoding/json"
	"fmt"
	"io/fs"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"
	"unicode/utf8"

	"github.com/pgctl/pgctl/api/pgview"
)

var epoch = time.Date(2026, 3, 1, 0, 0, 0, 0, time.UTC).UnixMilli()

func must(tb testing.TB, err error) {
	tb.Helper()
	if err != nil {
		tb.Fatal(err)
	}
}

// record saves the minutes from one to another after epoch, in which each query has the given number of sessions.
func record(tb testing.TB, dir string, from, to int64, primary bool, sessions map[string]int64) {
	tb.Helper()
	w, err := NewWriter(dir)
	must(tb, err)
	for n := from; n < to; n++ {
		p := NewPeriod(epoch+n*Minute, primary)
		p.Seconds = 60
		p.Cores = 4
		for name, active := range sessions {
			p.Table(pgview.ByQuery).Add(name, Usage{Samples: 60 * active, Calls: 600, Micros: 60e6 * active})
		}
		must(tb, w.Add(p))
	}
}

func read(from, to int64, primary, hourly bool, dirs ...string) pgview.Load {
	q := Query{From: epoch + from*Minute, To: epoch + to*Minute, By: pgview.ByQuery, Primary: primary}.Widen(hourly)
	var parts []Part
	for _, dir := range dirs {
		parts = append(parts, Read(dir, q))
	}
	return Merge(q, parts)
}

func describe(l pgview.Load) string {
	text := fmt.Sprintf("%d s in %d points:", l.Seconds, len(l.Points))
	for _, r := range l.Rows {
		text += fmt.Sprintf(" %s=%g", r.Name, r.Sessions)
		if r.Before != nil {
			text += fmt.Sprintf("(%g)", r.Before.Sessions)
		}
	}
	return text
}

// The first primary is lost after 90 minutes, and its standby takes over 10 minutes later.
func TestFailoverAndGap(t *testing.T) {
	a := t.TempDir()
	b := t.TempDir()
	c := t.TempDir()
	record(t, a, 0, 90, true, map[string]int64{"write": 2, "gone": 1})
	record(t, b, 0, 100, false, map[string]int64{"read": 1})
	record(t, b, 100, 190, true, map[string]int64{"write": 2, "slow": 6}) // as after a restart of the daemon
	record(t, c, 0, 100, false, map[string]int64{"read": 2})
	before := read(0, 90, true, false, a, b, c)
	after := read(100, 190, true, false, a, b, c)
	for want, got := range map[string]pgview.Load{
		"10800 s in 180 points: slow=3 write=2 gone=0.5":      read(0, 200, true, false, a, b, c),
		"10800 s in 4 points: slow=3 write=2 gone=0.5":        read(0, 200, true, true, a, b, c),
		"5400 s in 90 points: slow=6 write=2":                 read(0, 200, true, false, b, c),
		"6000 s in 2 points: read=3":                          read(0, 200, false, true, a, b, c),
		"0 s in 0 points:":                                    read(90, 100, true, false, a, b, c),
		"5400 s in 90 points: slow=6(0) gone=0(1) write=2(2)": Finish(after, &before),
		"5400 s in 90 points: write=2 gone=1":                 Finish(before, new(read(90, 100, true, false, a, b))),
	} {
		if describe(got) != want {
			t.Errorf("got %q, want %q", describe(got), want)
		}
	}
	p := after.Points[0]
	if !slices.Equal(after.Series, []string{"slow", "write", pgview.Other}) || p.Cores != 4 ||
		!slices.Equal(p.Sessions, []float64{6, 2, 0}) || after.Rows[0].Calls != 10 || after.Rows[0].TimeMs != 6000 {
		t.Errorf("%v %+v %+v", after.Series, p, after.Rows)
	}
}

func dirSize(tb testing.TB, dir string) (size int64) {
	must(tb, filepath.WalkDir(dir, func(_ string, entry fs.DirEntry, err error) error {
		if err == nil && !entry.IsDir() {
			info, _ := entry.Info()
			size += (info.Size() + 4095) / 4096 * 4096
		}
		return err
	}))
	return size
}

func TestManyQueriesKeepTheTotal(t *testing.T) {
	dir := t.TempDir()
	for n := range int64(3) {
		sessions := map[string]int64{"heavy": 5}
		for q := range 20_000 {
			sessions[fmt.Sprint("select ", n, " from t", q)] = 1
		}
		record(t, dir, 59+n, 60+n, true, sessions)
	}
	for _, hourly := range []bool{false, true} {
		l := read(0, 120, true, hourly, dir)
		total := 0.0
		for _, sessions := range l.Points[0].Sessions {
			total += sessions
		}
		if l.Rows[0].Name != "heavy" || l.Rows[0].Sessions != 5 || l.Rows[len(l.Rows)-1].Name != pgview.Other ||
			total < 20_004 || total > 20_006 {
			t.Errorf("%g sessions; %.200s", total, describe(l))
		}
	}
	if size := dirSize(t, dir); size > 32<<10 {
		t.Errorf("%d bytes", size)
	}
}

func TestDamageAndExpiry(t *testing.T) {
	dir := t.TempDir()
	record(t, dir, 0, 130, true, map[string]int64{"q": 1})
	files, _ := filepath.Glob(filepath.Join(dir, minutes, "*.sealed"))
	must(t, os.WriteFile(files[1], []byte("damaged"), 0o600))
	if got := describe(read(0, 130, true, false, dir)); got != "4200 s in 70 points: q=1" {
		t.Error("damaged:", got)
	}
	q := Query{From: epoch, To: epoch + 10*Minute, By: pgview.ByQuery, Primary: true}.Widen(false)
	coarse := Read(dir, q).Coarse
	if must(t, os.Remove(files[0])); coarse || !Read(dir, q).Coarse {
		t.Error("the range must be coarse once its minutes are gone, and only then")
	}
	w, err := NewWriter(dir)
	must(t, err)
	must(t, w.Trim(epoch+Retention+3*Hour))
	if _, err := os.Stat(dir); !os.IsNotExist(err) {
		t.Errorf("the expired history: %v", err)
	}
}

func TestQueryName(t *testing.T) {
	for text, want := range map[string]string{
		"SELECT  a1,\n\tb FROM t2 WHERE x = 17 AND y = -1.5e3;":   "SELECT a1, b FROM t2 WHERE x = ? AND y = ?",
		"SELECT a1, b FROM t2 WHERE x = $1 AND y = $2":            "SELECT a1, b FROM t2 WHERE x = ? AND y = ?",
		"/* trace /* 7 */ 8 */ select 'it''s', E'\\'' -- note\n":  "select ?",
		"select 1 where n in (1, 2,3) and m in ($1 /*, ... */)":   "select ? where n in (?) and m in (?)",
		`select "a 'b' 1" from $tag$ $$ x $tag$, a$1`:             `select "a 'b' 1" from ?, a$1`,
		"alter role a password 'cut off":                          "alter role a password ?",
		"do $$ begin perform 1; end $$":                           "do ?",
		`select 'a\' secret ', 4111`:                              "select ?",
		`select a like $1 ESCAPE '\' from t`:                      "select a like ? ESCAPE ? from t",
		"select $":                                                "select $",
		"select größe from \xff":                                  "select größe from \uFFFD",
		"select date'2026-01-01', x'ff' || U&'d\\0061' from note": "select date? || U&? from note",
	} {
		if got := QueryName(text, true); got != want {
			t.Errorf("%q became %q", text, got)
		}
	}
	long := "select " + strings.Repeat("column, ", 200)
	if QueryName(long+"a "+long, true) == QueryName(long+"b "+long, true) {
		t.Error("two long statements have one name")
	}
}

func FuzzQueryName(f *testing.F) {
	f.Add("select e'\\'', $a$ b $a$, \"c\" /* /* */ */ -1 -- d")
	f.Fuzz(func(t *testing.T, text string) {
		if name := QueryName(text, true); len(name) > nameHead+nameTail+20 || !utf8.ValidString(name) {
			t.Errorf("%q", name)
		}
		// With standard_conforming_strings, and without.
		for _, quote := range []*strings.Replacer{strings.NewReplacer("'", "''"), strings.NewReplacer("'", `\'`, `\`, `\\`)} {
			name := QueryName("select '"+quote.Replace(text)+"' as a", false)
			if name != "select ? as a" && (name != "select ?" || !strings.ContainsAny(text, `\'`)) {
				t.Errorf("%q", name)
			}
		}
	})
}

func FuzzDecodeTable(f *testing.F) {
	p := NewPeriod(epoch, true)
	p.Table(pgview.ByQuery).Add("q", Usage{1, 2, 3, 4, WaitsOf("Lock", 1)})
	_, detail := p.encode(queriesPerMinute)
	f.Add(detail)
	f.Fuzz(func(_ *testing.T, detail []byte) { decodeTable(detail, 1, func([]byte, Usage) {}) })
}

// BenchmarkMonth records 30 days of a busy instance, and reads ranges of them. In each minute, 100 statements of 300 to
// 600 bytes are drawn from 2000 by Zipf's law, and all other tables are full. Run it with -benchtime 1x.
func BenchmarkMonth(b *testing.B) {
	const end = 30 * 24 * 60
	dir := b.TempDir()
	random := rand.New(rand.NewPCG(1, 1))
	queries := make([]string, 2000)
	zipf := rand.NewZipf(random, 1.1, 1, 1999)
	for n := range queries {
		for length := 300 + random.IntN(290); len(queries[n]) < length; {
			queries[n] += fmt.Sprintf("table%d.column%d, ", n%40, random.IntN(200))
		}
	}
	w, err := NewWriter(dir)
	must(b, err)
	for n := range int64(end) {
		p := NewPeriod(epoch+n*Minute, true)
		p.Seconds = 60
		p.Cores = 16
		for range 100 {
			p.Table(pgview.ByQuery).Add(queries[zipf.Uint64()],
				Usage{random.Int64N(20), random.Int64N(1e4), random.Int64N(1e5), random.Int64N(20e6), Waits{5, 1}})
			for _, d := range []pgview.Dimension{pgview.ByWait, pgview.ByUser, pgview.ByApplication, pgview.ByDatabase} {
				p.Table(d).Add(fmt.Sprint(d, "-", random.IntN(20)), Usage{Samples: random.Int64N(20)})
			}
		}
		must(b, w.Add(p))
	}
	b.ReportMetric(float64(dirSize(b, dir))/1e6, "MB")
	for name, length := range map[string]int64{"1h": 60, "2d": 48 * 60, "7d": 7 * 24 * 60, "30d": end} {
		var times []float64
		for range 5 {
			began := time.Now()
			l := Finish(read(end-length, end, true, false, dir), nil)
			if _, err := json.Marshal(l); err != nil || l.Seconds != 60*length {
				b.Fatalf("%v; %d s", err, l.Seconds)
			}
			times = append(times, time.Since(began).Seconds()*1000)
		}
		b.ReportMetric(slices.Max(times), "ms/"+name)
	}
}
