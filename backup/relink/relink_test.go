package relink

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/pgctl/pgctl/backup/datacopy"
	"github.com/pgctl/pgctl/internal/eventually"
	"github.com/pgctl/pgctl/internal/testscope"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/postgres/control"
	"github.com/pgctl/pgctl/postgres/pgtest"
	"github.com/pgctl/pgctl/postgres/wal"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// cluster is a primary with a tablespace, which is upgraded to the newest version.
type cluster struct {
	*testing.T
	primary *pgtest.Server
	space   string
}

func start(t *testing.T, version model.PostgresVersion) cluster {
	if version.Major == pgtest.Newest(t).Major {
		t.Skip("requires a newer version in PGCTL_TEST_POSTGRES")
	}
	primary := pgtest.Start(t, pgtest.Options{
		Version: version, InitDB: []string{"--data-checksums"}, Settings: []string{"autovacuum=off", "wal_keep_size=1GB"},
	})
	c := cluster{t, primary, ownedDir(t)}
	primary.SQL("create tablespace quick location '" + c.space + "'")
	return c
}

func ownedDir(t *testing.T) string {
	dir := pgtest.TempDir(t)
	pgtest.Chown(t, dir)
	must(t, os.Chmod(dir, 0o700))
	return dir
}

func (c cluster) addStandby() *pgtest.Server {
	return c.primary.StartStandby("--tablespace-mapping=" + c.space + "=" + ownedDir(c.T))
}

func (c cluster) awaitReplay(standby *pgtest.Server) {
	sql := fmt.Sprintf("select pg_last_wal_replay_lsn() >= '%s'", c.primary.SQL("select pg_current_wal_flush_lsn()"))
	eventually.True(c.T, "the standby has caught up", func() bool { return standby.SQL(sql) == "t" })
}

// stop stops the primary, and waits until the standbys have replayed that.
func (c cluster) stop(standbys ...*pgtest.Server) {
	for _, s := range standbys {
		c.awaitReplay(s)
	}
	c.primary.Stop()
	for _, s := range standbys {
		eventually.True(c.T, "the standby has replayed the shutdown", func() bool {
			return s.SQL("select pg_last_wal_replay_lsn() = pg_last_wal_receive_lsn()") == "t"
		})
	}
}

// upgrade converts and starts the stopped primary. It calls meanwhile just after pg_upgrade.
func (c cluster) upgrade(meanwhile func()) {
	p := c.primary
	oldBin := p.Version.Bin
	oldData := p.Data
	p.Version = pgtest.Newest(c.T)
	p.Data += ".new"
	pgtest.InitDB(c.T, p.Version.Bin, p.Data, "--username=postgres", "--data-checksums")

	must(c.T, SaveImage(c.Context(), oldData, p.Data, func() error {
		p.Run("pg_upgrade", "--link", "--no-sync", "-b", oldBin, "-d", oldData, "-D", p.Data)
		meanwhile()
		return nil
	}))
	pgtest.Chown(c.T, filepath.Join(p.Data, control.StandbyImage))
	p.Start()
	p.SQL("select pg_create_physical_replication_slot('early', true)")
}

func (c cluster) build(oldData, slot string) (dir string, linked int64, err error) {
	session, err := datacopy.Connect(c.Context(), c.primary.DSN())
	must(c.T, err)
	defer session.Close()

	dir = ownedDir(c.T)
	space := ownedDir(c.T)
	place := func(e datacopy.Extent) string {
		if e.Location == "" {
			return ""
		}
		return space
	}
	_, linked, err = Standby{Primary: session, Slot: slot, OldData: oldData, NewData: dir, Place: place}.Build(c.Context())
	must(c.T, exec.Command("chown", "-R", "--reference="+dir, dir, space).Run())
	return dir, linked, err
}

// link upgrades and starts a stopped standby, and returns the bytes that it has linked.
func (c cluster) link(s *pgtest.Server) int64 {
	dir, linked, err := c.build(s.Data, "early")
	must(c.T, err)
	s.Version = c.primary.Version
	s.Data = dir
	s.Settings = []string{"primary_conninfo=" + c.primary.DSN()}
	s.Start()
	c.awaitReplay(s)
	return linked
}

func (c cluster) expectRefusal(oldData, slot, reason string) {
	c.Helper()
	if _, _, err := c.build(oldData, slot); err == nil || !strings.Contains(err.Error(), reason) {
		c.Fatalf("got %v, want a refusal with %q", err, reason)
	}
}

func (c cluster) expect(s *pgtest.Server, sql, want string) {
	c.Helper()
	if got := s.SQL(sql); got != want {
		c.Errorf("%s: got %q, want %q", sql, got, want)
	}
}

func (c cluster) promoteAndCheck(s *pgtest.Server) {
	c.primary.Kill()
	s.SQL("select pg_promote(); create extension pg_visibility")
	s.Run("pg_amcheck", "--install-missing", "--heapallindexed", "postgres")
	c.expect(s, "select count(*) from pg_check_visible('item')", "0")
}

func TestLinkedStandbyHasTheRows(t *testing.T) {
	const rows = `select count(*), sum(hashtext(item::text)), (select sum(n) from box), lo_get(4711) from item`
	for _, version := range pgtest.Installed(t) {
		t.Run(fmt.Sprint(version.Major), func(t *testing.T) {
			if version.Major != pgtest.Oldest(t).Major {
				testscope.RareCase(t)
			}
			c := start(t, version)
			standby := c.addStandby()
			c.primary.SQL(`create table item (id serial primary key, body text);
				copy item (body) from program 'seq 50000'; vacuum item; delete from item where id % 500 = 0;
				create table box tablespace quick as select generate_series(1, 1000) n; create index on box (n); vacuum box;
				create unlogged table cache (id serial primary key); insert into cache default values;
				select lo_from_bytea(4711, 'large')`)
			want := c.primary.SQL(rows)
			item := c.primary.SQL("select pg_relation_filepath('item')")
			box := c.primary.SQL("select pg_relation_filepath('box')")
			c.stop(standby)
			standby.Stop()
			oldData := standby.Data
			must(t, os.Remove(filepath.Join(oldData, box+"_vm")))

			c.upgrade(func() {})
			c.link(standby)
			c.expect(standby, rows, want) // before the primary is read, which could send page images
			for table, before := range map[string]string{"item": item, "box": box} {
				if !sameFile(oldData+"/"+before, standby.Data+"/"+standby.SQL("select pg_relation_filepath('"+table+"')")) {
					t.Errorf("%s is not the standby's old file", table)
				}
			}
			c.expectRefusal(oldData, "early", "earlier attempt")

			c.primary.SQL(`copy item (body) from program 'seq 9000'; update box set n = -n where n < 9; vacuum`)
			c.awaitReplay(standby)
			onStandby := standby.SQL(rows)
			c.expect(c.primary, rows, onStandby)
			c.promoteAndCheck(standby)
			c.expect(standby, "insert into item default values; insert into cache default values; table cache", "1")
		})
	}
}

func sameFile(a, b string) bool {
	first, firstErr := os.Stat(a)
	second, secondErr := os.Stat(b)
	return firstErr == nil && secondErr == nil && os.SameFile(first, second)
}

func TestTableOfSeveralFiles(t *testing.T) {
	testscope.RareCase(t)
	c := start(t, pgtest.Oldest(t))
	standby := c.addStandby()
	c.primary.SQL(`create table item (id int primary key, body text) with (fillfactor = 10);
		insert into item select n, repeat('x', 500) from generate_series(1, 132000) n`) // a page for each row
	c.stop(standby)
	standby.Stop()

	c.upgrade(func() {})
	c.primary.SQL("delete from item where id > 131990")
	if linked := c.link(standby); linked <= 1<<30 {
		t.Errorf("only %d bytes were linked", linked)
	}
	c.expect(standby, "select count(body), max(id) from item", "131990|131990")
	c.promoteAndCheck(standby)
}

func TestDoubtsLeaveTheOldDataAlone(t *testing.T) {
	c := start(t, pgtest.Oldest(t))
	c.primary.SQL("create table item as select generate_series(1, 100) n; create table written as table item")
	item := c.primary.SQL("select pg_relation_filepath('item')")
	written := c.primary.SQL("select pg_relation_filepath('written')")
	sound := c.addStandby()
	crashed := c.addStandby()
	short := c.addStandby()
	short.Stop()
	c.primary.SQL("delete from item where n > 1")
	c.stop(sound, crashed)
	sound.Stop()
	crashed.Kill()
	c.upgrade(func() { must(t, os.Truncate(filepath.Join(c.primary.Data, written), 0)) })

	c.expectRefusal(short.Data, "early", "its latest checkpoint is")
	c.expectRefusal(crashed.Data, "early", "not shut down cleanly")

	c.primary.SQL(`create table later (); select pg_switch_wal(); checkpoint;
		select pg_create_physical_replication_slot('late', true)`)
	c.expectRefusal(sound.Data, "late", "does not keep all WAL")
	c.expectRefusal(sound.Data, "missing", "does not keep all WAL")

	file := filepath.Join(sound.Data, item)
	must(t, os.Link(file, file+".saved"))
	c.expectRefusal(sound.Data, "early", "another hard link")
	must(t, os.Remove(file))
	c.expectRefusal(sound.Data, "early", "no such file")
	must(t, os.Rename(file+".saved", file))

	file = filepath.Join(c.primary.Data, control.StandbyImage)
	image, err := os.ReadFile(file)
	must(t, err)
	flipped := append([]byte{}, image...)
	flipped[len(image)-9] ^= 1
	for _, damaged := range [][]byte{flipped, image[:len(image)/2]} {
		must(t, os.WriteFile(file, damaged, 0o600))
		c.expectRefusal(sound.Data, "early", "fetch the catalogs")
	}
	must(t, os.Truncate(file, 0))
	c.expectRefusal(sound.Data, "early", "does not have its files")
	must(t, SaveImage(t.Context(), "/missing", c.primary.Data, func() error { return nil }))
	c.expectRefusal(sound.Data, "early", "has not saved its files")
	must(t, os.WriteFile(file, image, 0o600))

	c.link(sound)
	c.expect(sound, "select count(*), (select count(*) from written) from item", "1|0")
}

func TestSameState(t *testing.T) {
	type data = wal.ControlData
	for name, change := range map[string]func(primary, standby *data){
		"":                 func(_, _ *data) {},
		"crashed primary":  func(p, _ *data) { p.State = "in production" },
		"crashed standby":  func(_, s *data) { s.State = "in archive recovery" },
		"promoted standby": func(_, s *data) { s.State = "shut down" },
		"other cluster":    func(_, s *data) { s.SystemID = "8" },
		"other timeline":   func(_, s *data) { s.Timeline++ },
		"behind":           func(_, s *data) { s.Checkpoint-- },
		"ahead":            func(_, s *data) { s.Checkpoint++ },
		"no checksums":     func(_, s *data) { s.ChecksumVersion = 0 },
	} {
		primary := data{SystemID: "7", State: "shut down", Timeline: 2, Checkpoint: 100, ChecksumVersion: 1}
		standby := primary
		standby.State = "shut down in recovery"
		change(&primary, &standby)
		if err := checkSameState(primary, standby); (err == nil) != (name == "") {
			t.Errorf("%q: %v", name, err)
		}
	}
}
