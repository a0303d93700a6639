package e2e

import (
	"strings"
	"testing"

	"github.com/pgctl/pgctl/model"
)

// An online upgrade carries what a dump or a publication leaves out, and the rest must be accepted by name.
func TestOnlineUpgradeIsRehearsed(t *testing.T) {
	rareCase(t, "upgrade")

	installVersions(t, binOf(t, 16))
	s := &backupStory{t: t, name: "crm"}
	text := manifest(s.name, 1, "pgctl: {upgrade: {method: logical}}")
	apply(t, text)
	admin := s.superuser(s.name)
	s.exec(admin, `create extension pg_stat_statements; create table queue (id serial primary key);
		alter extension pg_stat_statements add table queue; alter extension pg_stat_statements add sequence queue_id_seq;
		insert into queue select generate_series(1, 50);
		create table customer (id int primary key, name text default ''); comment on table customer is 'version 6';
		create materialized view totals as select id, name, count(*) from customer group by id; grant select on totals to app;
		create table parent (a int); create table child (c int) inherits (parent); alter table parent add b int;
		create table document (id int not null unique, tags text[], body xml);
		alter database app set array_nulls = off; alter database app set xmloption = document`)
	const uncopied = "work_mem"
	s.exec(admin, "alter system set "+uncopied+" = '9MB'")
	s.exec(admin, "select pg_reload_conf()")
	raiseVersion(t, text, 16)
	awaitMigration(t, s.name, "the rehearsal", func(m *model.Migration) bool { return m != nil && m.Rehearsal != nil })
	awaitReady(t, s.name, "upgrade", "cutover")
	link := migrationOf(t, s.name).Link

	s.awaitProblem("migration-differs")
	wantOutput(t, mustRun(t, "upgrade", "cutover", s.name, "--dry-run"), "expected pause", "--accept '"+uncopied+"'")
	wantOutput(t, mustFail(t, "", "upgrade", "cutover", s.name, "--yes"), uncopied+" differs", "nothing is lost")
	awaitReady(t, s.name, "upgrade", "cutover")
	s.exec(admin, `comment on table customer is 'version 7'; alter table customer alter name set statistics 1000;
		insert into document values (1, array[null], xmlparse(content 'a<b/>'))`)
	if migrationOf(t, s.name).Link != link {
		t.Error("the copy has started over")
	}
	out := mustRun(t, "upgrade", "cutover", s.name, "--accept", uncopied, "--yes")
	if strings.Contains(out, "public.document") {
		t.Errorf("a table with a unique index was not replicated:\n%s", out)
	}

	mustRun(t, "upgrade", "discard", s.name, "--confirm", s.name, "--wait=false")
	awaitMigration(t, s.name, "the upgrade ends", func(m *model.Migration) bool { return m == nil })
	for query, want := range map[string]string{
		majorVersion:                 "16",
		countLeftovers:               "0",
		"select count(*) from queue": "50",
		"has_table_privilege('app', 'totals', 'select') || obj_description('customer'::regclass)":       "trueversion 7",
		"select max(attstattarget) from pg_attribute":                                                   "1000",
		"select body::text from document where tags[1] is null":                                         "a<b/>",
		"select count(*) from pg_class where relreplident = 'i'":                                        "0",
		"select count(*) from pg_init_privs, aclexplode(initprivs) where grantor::regrole::text ~ '^1'": "0",
	} {
		waitForResult(t, admin, query, want)
	}
	waitForResult(t, admin, "row_to_json(json_populate_record(null::child, '{}'))::text", `{"a":null,"c":null,"b":null}`)
}
