package restore

import (
	"bytes"
	"io/fs"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"testing"

	"github.com/pgctl/pgctl/backup/datacopy"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/postgres/config"
	"github.com/pgctl/pgctl/postgres/pgtest"
)

// realRows has the text REAL-VALUE wherever PostgreSQL keeps a value.
const realRows = `
	create table person (id int primary key, email text, note text, phone text) with (autovacuum_enabled = off);
	alter table person alter note set storage external;
	create index on person (email); create index on person (lower(email)); create index on person (phone);
	insert into person select n, 'REAL-VALUE' || n % 5, repeat('REAL-VALUE', 900), 'REAL-VALUE'
		from generate_series(1, 50) n;
	create statistics pairs on id, email from person;
	create materialized view emails as select email from person; create index on emails (email);
	create table part (email text) partition by list (email); create table part_1 partition of part default;
	create table dropped (email text); create table emptied (email text); create table cleared (email text);
	create table narrowed (id int, email text); insert into narrowed values (1, 'REAL-VALUE');
	insert into part values ('REAL-VALUE'); insert into dropped table part; insert into emptied table part;
	insert into cleared table part; delete from cleared;
	create table unused as select 1 n;
	comment on table person is 'REAL-VALUE'; select lo_from_bytea(4711, 'REAL-VALUE');
	analyze`

const maskOfRealRows = `
	update person set email = 'x', note = 'x'; alter table person drop phone; alter table narrowed drop email;
	update part set email = 'x'; drop table dropped; truncate emptied; delete from cleared;
	comment on table person is null; select lo_unlink(4711);
	\connect other
	delete from login`

func filesWith(t *testing.T, dir, text string) (found []string) {
	t.Helper()
	check(t, filepath.WalkDir(dir, func(path string, e fs.DirEntry, err error) error {
		if err == nil && e.Type().IsRegular() && bytes.Contains(must(os.ReadFile(path)), []byte(text)) {
			found = append(found, path)
		}
		return err
	}))
	return found
}

func TestMaskLeavesNoRealRowsInFiles(t *testing.T) {
	pgtest.OnOldestAndNewest(t, func(t *testing.T, version model.PostgresVersion) {
		pg := pgtest.Start(t, pgtest.Options{
			Version: version, Superuser: config.AgentRole,
			Settings: []string{"max_prepared_transactions=2", "wal_recycle=off", "autovacuum=off"},
		})
		pg.SQL(realRows)
		pg.SQL("create database other")
		pg.SQL("create table login as select 'REAL-VALUE' email", "--dbname=other")
		pg.SQL("begin; insert into person values (0, 'REAL-VALUE'); prepare transaction 'it''s open'")

		// The crash leaves the file of a table that was never committed, and no statistics, like a restore.
		s := &server{dir: pg.Dir}
		writer := must(s.session(t.Context(), "postgres"))
		_ = must(writer.Exec(t.Context(), "begin; create table public.orphan as select 'REAL-VALUE' email"))
		pg.SQL("checkpoint")
		pg.Kill()
		runtime.KeepAlive(writer) // the garbage collector would close its socket, and so drop the table
		pg.Start()
		const unusedFile = "select pg_relation_filenode('unused')"
		before := pg.SQL(unusedFile)

		p := replayer{
			Postgres:  Postgres{Bin: version.Bin},
			workspace: workspace{report: func(datacopy.Progress) {}},
			baseFiles: baseFiles{dataDir: pg.Data},
		}
		notes, inUse, err := p.mask(t.Context(), s, maskOf(t, config.AgentRole, maskOfRealRows))
		if err != nil || len(notes) != 1 {
			t.Fatalf("notes %q (%v)", notes, err)
		}
		pg.Stop()
		if len(filesWith(t, pg.Data, "REAL-VALUE")) == 0 {
			t.Error("the search does not even find the WAL or the orphaned table")
		}

		check(t, p.removeRemnants(t.Context(), inUse))
		for _, text := range []string{"REAL-VALUE", "real-value"} {
			if found := filesWith(t, pg.Data, text); len(found) > 0 {
				t.Errorf("%s is in %q", text, found)
			}
		}

		pg.Start()
		if got := pg.SQL("select count(*) from person natural join (select distinct email from emails) e"); got != "50" {
			t.Errorf("%s masked rows", got)
		}
		if pg.SQL(unusedFile) != before {
			t.Error("a table was rewritten although the mask has not used it")
		}
		pg.Run("pg_amcheck", "--install-missing", "--heapallindexed", "--all")
	})
}

func TestMaskThatRollsBackFails(t *testing.T) {
	pgtest.OnOldestAndNewest(t, func(t *testing.T, version model.PostgresVersion) {
		pg := pgtest.Start(t, pgtest.Options{
			Version: version, Superuser: config.AgentRole, Settings: []string{"autovacuum=off"},
		})
		pg.SQL("create table person as select 'REAL-VALUE' email")
		p := replayer{Postgres: Postgres{Bin: version.Bin}, workspace: workspace{report: func(datacopy.Progress) {}}}

		const update = "update person set email = 'x';\n"
		for script, fails := range map[string]bool{
			"begin;" + update + `\connect template1`:                       true,
			"\\set ON_ERROR_STOP off\nupdate person set misspelled = 'x';": true,
			"begin;" + update + "commit;\n" + `\connect template1`:         false,
			"begin;" + update: false,
			"do $$ begin perform 1/0; exception when others then end $$;" + update: false,
		} {
			err := p.runMask(t.Context(), &server{dir: pg.Dir}, maskOf(t, config.AgentRole, script))
			if (err != nil) != fails || (fails && !strings.Contains(err.Error(), "was rolled back")) {
				t.Errorf("%q: %v", script, err)
			}
		}
	})
}
