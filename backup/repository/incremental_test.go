package repository

import (
	"bytes"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"filippo.io/age"
	"github.com/klauspost/compress/zstd"

	"github.com/pgctl/pgctl/backup/datacopy"
	"github.com/pgctl/pgctl/internal/eventually"
	"github.com/pgctl/pgctl/internal/testscope"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/postgres/archive"
	"github.com/pgctl/pgctl/postgres/pgdata"
	"github.com/pgctl/pgctl/postgres/pgtest"
	"github.com/pgctl/pgctl/postgres/wal"
)

// chain takes backups of PostgreSQL. It archives the WAL itself.
type chain struct {
	*testing.T
	*pgtest.Server // the primary
	repository     *Repository
	dir            string // of the series
	extracted      string
	pushed         map[string]bool
	request        Create // of the next backup
}

func newChain(t *testing.T, version model.PostgresVersion, key string) *chain {
	access := Access{URL: t.TempDir(), Identities: key}
	settings := []string{"wal_keep_size=4GB", "autovacuum=off", "wal_log_hints=on"}
	c := &chain{
		T:          t,
		Server:     pgtest.Start(t, pgtest.Options{Version: version, Settings: settings}),
		repository: must(Open(access, "shop/chain")),
		dir:        access.URL + "/shop/chain/",
		extracted:  t.TempDir(),
		pushed:     map[string]bool{},
	}
	c.SQL("create table t with (fillfactor = 50) as select n, repeat('x', 300) x from generate_series(1, 8000) n")
	c.request.Instance = "shop-0"
	c.expectFullRead("there is no earlier backup")
	return c
}

// archiveWAL completes the current segment, archives all of its timeline, and returns its name.
func (c *chain) archiveWAL() string {
	last := c.SQL("select pg_walfile_name(pg_switch_wal() - 1)")
	for _, path := range must(filepath.Glob(c.Data + "/pg_wal/" + last[:8] + "*")) {
		if name := filepath.Base(path); name <= last && !c.pushed[name] {
			check(c.T, archive.Push(c.repository, path))
			c.pushed[name] = true
		}
	}
	return last
}

func (c *chain) backUp(from *pgtest.Server) Record {
	c.Helper()
	j := &creator{Create: c.request, report: func(datacopy.Progress) {}}
	j.Conninfo = from.DSN()
	j.DataDir = from.Data
	j.Superuser = from.DSN()
	j.Repository = c.repository
	result, err := j.create(c.Context(), func() { c.archiveWAL() })
	check(c.T, err)
	return must(c.repository.record(result.Backup))
}

func (c *chain) expectFullRead(reason string) {
	c.Helper()
	if b := c.backUp(c.Server); !strings.Contains(b.FullReadReason, reason) || b.Read != b.Size {
		c.Errorf("read %d of %d bytes because %q; want all because %q", b.Read, b.Size, b.FullReadReason, reason)
	}
}

func (c *chain) expectIncrement(from *pgtest.Server) Record {
	c.Helper()
	b := c.backUp(from)
	if b.FullReadReason != "" || b.Read >= b.Size {
		c.Errorf("read %d of %d bytes, because %q", b.Read, b.Size, b.FullReadReason)
	}
	return b
}

var forkFile = regexp.MustCompile(`/\d+(_[a-z]+)?(\.\d+)?$`)

// step runs SQL and takes a backup, which must have the very bytes of the idle primary's relations.
func (c *chain) step(sql string) Record {
	c.Helper()
	c.SQL(sql)
	c.archiveWAL()
	b := c.expectIncrement(c.Server)

	must(Pair{Repository: c.repository}.Extract(c.Context(), b, into(c.extracted+"/data")))
	for _, f := range must(datacopy.List(c.Data)) {
		isRelation := !f.Dir && forkFile.MatchString(f.Path) && !strings.HasPrefix(f.Path, "pg_xact")
		if isRelation && digest(c.Data, f.Path) != digest(c.extracted+"/data", f.Path) {
			c.Errorf("%s differs after %s", f.Path, sql)
		}
	}
	return b
}

func digest(dir, name string) string {
	f := must(os.Open(filepath.Join(dir, name)))
	defer f.Close()
	hash := sha256.New()
	must(io.Copy(hash, f))
	return string(hash.Sum(nil))
}

func TestIncrementsEqualTheirSource(t *testing.T) {
	for _, version := range pgtest.Versions(t) {
		t.Run(version.Version, func(t *testing.T) {
			t.Parallel()
			c := newChain(t, version, must(age.GenerateX25519Identity()).String())
			location := pgtest.TempDir(t)
			pgtest.Chown(t, location)

			c.step(`create tablespace space location '` + location + `';
				create table spaced tablespace space as select * from t;
				create index on t using spgist (point(n, n)); create index on t using hash (n);
				create index on t using gin ((array[n])); create index on t using brin (n);
				create database copied strategy file_copy`)
			c.step("update t set x = 'y' where n % 97 = 0; update spaced set x = 'y' where n % 97 = 0; vacuum freeze")
			// Each block has one record, so none makes up for another that crosses into the next segment.
			c.step("select from t, spaced where t.n = spaced.n and t.ctid::text ~ '[02468],1[)]' for update")
			c.step(`delete from t where n > 500; vacuum t; copy t (n) from program 'seq 9000';
				alter database copied set tablespace space;
				\connect copied
				update pg_proc set procost = procost + 1 where oid::int % 9 = 0;
				\connect postgres
				alter database copied set tablespace pg_default`)
			c.step("alter table spaced set unlogged; vacuum full t; insert into t values (0)")
		})
	}
}

func TestIncrementInheritsUntouchedFiles(t *testing.T) {
	testscope.NeedsServer(t)
	t.Parallel()
	c := newChain(t, pgtest.Newest(t), "")
	withoutTables := c.step("vacuum freeze")
	c.step(`do $$ begin for n in 1..300 loop
			execute format('create table small%s (id serial primary key, x text); insert into small%1$s default values', n);
		end loop; end $$;
		vacuum freeze`)

	if b := c.step("select"); b.Read > withoutTables.Read+100<<10 {
		t.Errorf("read %d bytes with 300 unchanged tables, and %d without them", b.Read, withoutTables.Read)
	}
	// None of these changes the size of a file.
	c.step("update small1 set x = 'new'; insert into small2 default values; select nextval('small3_id_seq')")
	c.step("select nextval('small3_id_seq'); select from small4 for update; vacuum small1")
	c.step("create extension pg_visibility; select pg_truncate_visibility_map('small5')")
}

func TestIncrementsOfATableOverOneGigabyte(t *testing.T) {
	testscope.RareCase(t)
	c := newChain(t, pgtest.Newest(t), "")
	c.step(`create table big with (fillfactor = 10) as select n, repeat('x', 500) from generate_series(1, 135000) n;
		vacuum freeze big`)
	if b := c.step("update big set n = -n where n % 500 = 0"); b.Size < 1<<30 || b.Read > b.Size/20 {
		t.Errorf("read %d of %d bytes", b.Read, b.Size)
	}
	c.step("delete from big where abs(n) > 131000; vacuum big; copy big (n) from program 'seq 3000'")
}

func (c *chain) restartWith(settings ...string) {
	usual := c.Settings
	c.Stop()
	c.Settings = append(c.Settings, settings...)
	c.Start()
	c.Settings = usual
}

func TestDoubtsCauseAFullRead(t *testing.T) {
	testscope.NeedsServer(t)
	t.Parallel()
	c := newChain(t, pgtest.Oldest(t), "")
	spoilNextSegment := func(spoil func(stored []byte) []byte) {
		c.SQL("update t set n = n where n = 4000")
		path := c.dir + archive.Key(c.archiveWAL())
		check(t, os.WriteFile(path, spoil(must(os.ReadFile(path))), 0o600))
	}

	spoilNextSegment(func(stored []byte) []byte { stored[40] ^= 1; return stored })
	c.expectFullRead("has no intact list of its blocks")
	spoilNextSegment(func(stored []byte) []byte { return stored[bytes.LastIndex(stored, []byte(zstdMagic)):] })
	c.expectFullRead("has no intact list of its blocks")

	c.restartWith("wal_level=minimal", "max_wal_senders=0")
	c.restartWith()
	c.expectFullRead("whose effect is unknown")

	for _, action := range []string{"--disable", "--enable"} {
		c.Stop()
		c.Server.Run("pg_checksums", "--no-sync", action)
		c.Start()
		c.expectFullRead("data checksums were turned on or off")
	}

	c.SQL("delete from t where n = 5000")
	lost := c.archiveWAL()
	check(t, errors.Join(os.Remove(c.dir+archive.Key(lost)), os.Remove(c.Data+"/pg_wal/"+lost)))
	c.expectFullRead(lost + " is missing from the archive")

	standby := c.StartStandby()
	c.archiveWAL()
	standby.SQL("select pg_promote()")
	c.step("delete from t where n % 2 = 0")
	c.Server = standby
	c.expectFullRead("is not in the timeline history")
}

// A standby that is behind must not inherit pages from its future.
func TestParentFromAnInstanceThatIsAhead(t *testing.T) {
	testscope.NeedsServer(t)
	t.Parallel()
	c := newChain(t, pgtest.Newest(t), "")
	standby := c.StartStandby()
	standby.SQL("select pg_wal_replay_pause()")
	eventually.True(t, "replay is paused", func() bool {
		return standby.SQL("select pg_get_wal_replay_pause_state()") == "paused"
	})
	c.step("update t set x = 'from the future' where n = 4000")

	b := c.expectIncrement(standby)
	path := c.SQL("select pg_relation_filepath('t')")
	files := must(c.repository.ReadFiles(t.Context(), b.ID, func(name string) bool { return name == path }))
	if !bytes.Equal(files[path], must(os.ReadFile(filepath.Join(standby.Data, path)))) {
		t.Error("the backup does not have the standby's table")
	}
}

// One server stands for three data directories in turn.
func TestSourcesFollowTheBlocks(t *testing.T) {
	c := newChain(t, pgtest.Newest(t), "")
	describe := func(b Record) (text string) {
		for _, s := range b.Sources {
			text += fmt.Sprintf("%s %t, ", s.Incarnation, s.Proven)
		}
		return text
	}

	c.request = Create{Instance: "shop-1", Incarnation: "a"}
	c.expectFullRead("that is gone")
	c.request = Create{Incarnation: "b", Present: []model.Incarnation{"a"}}
	parent := c.expectIncrement(c.Server)
	c.request = Create{Incarnation: "c", Proven: parent.ID}
	got := describe(parent) + describe(c.expectIncrement(c.Server))
	if want := "a false, b false, a true, b true, c false, "; got != want {
		t.Errorf("the sources are %s, want %s", got, want)
	}
}

func TestObstacles(t *testing.T) {
	control := must(os.ReadFile(filepath.Join(pgtest.Start(t, pgtest.Options{}).Data, pgdata.ControlFile)))
	for want, change := range map[string]func(*lineage){
		"":                  func(l *lineage) { l.doubt = Doubt{Until: day(1), Reason: "an old doubt"} },
		"a new doubt":       func(l *lineage) { l.doubt = Doubt{Until: day(2), Reason: "a new doubt"} },
		"has damaged pages": func(l *lineage) { l.parent.Damage = "a page" },
		"a fault was found": func(l *lineage) { l.parent.Suspicion.Reason = "x" },
		"last full read":    func(l *lineage) { l.parent.LastFullRead = "" },
		"has done so since": func(l *lineage) { l.began = l.began.Add(6 * 24 * time.Hour) },
		"system identifier": func(l *lineage) { l.control[0]++ },
		"file formats":      func(l *lineage) { l.control[10]++ },
	} {
		l := lineage{began: day(21), control: bytes.Clone(control)}
		l.history = model.TimelineHistory{{Timeline: 1, End: archive.OpenEnded}}
		l.parent = Record{BaseBackup: model.BaseBackup{ID: idOfDay(20), Timeline: 1}, LastFullRead: idOfDay(2)}
		l.parent.Control = control

		change(&l)
		if got := l.obstacle(); !strings.Contains(got, want) || (want == "" && got != "") {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}

func FuzzSummary(f *testing.F) {
	r := must(Open(Access{URL: f.TempDir()}, "shop/1"))
	f.Add([]byte(`{"format":1,"path":"shop/1/a","relations":[{"tablespace":1664,"fileNode":1,"deltas":"Af8B"}]}`))
	f.Fuzz(func(_ *testing.T, text []byte) {
		encoder := encoders.Get().(*zstd.Encoder)
		defer encoders.Put(encoder)
		s, _ := r.decodeSummary("a", bytes.NewReader(encoder.EncodeAll(text, []byte(summaryMagic+"\xff\xff\xff\xff"))))
		_, _ = wal.Between(s, s)

		file := datacopy.Extent{Path: "global/1", Size: 1 << 20}
		changes := datacopy.NewChanges([]datacopy.Extent{file})
		changes.Add(s)
		changes.Unchanged(file)
	})
}
