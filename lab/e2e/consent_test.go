package e2e

import (
	"testing"

	"github.com/pgctl/pgctl/model"
)

// An online upgrade waits for consent before the copy and after later DDL. The second time, it copies nothing again.
func TestOnlineUpgradeWaitsForConsent(t *testing.T) {
	rareCase(t, "upgrade")

	installVersions(t, binOf(t, 16))
	s := &backupStory{t: t, name: "books"}
	text := manifest(s.name, 1, "pgctl: {"+onlineMethod+"}")
	apply(t, text)
	admin := s.superuser(s.name)
	s.exec(admin, `create role clerk; grant create on schema public to clerk; set role clerk;
		create function yes() returns bool return true; create table checked (id int primary key check (yes()));
		create table guarded (id int primary key); insert into guarded values (1);
		alter table guarded enable row level security, force row level security`)

	const checked, later = "app/public.checked:code", "app/public.later:code"
	out := mustFail(t, atVersion(text, 16), "apply", "-f", "-", "--yes", "--timeout", waitTimeout.String())
	wantOutput(t, out, "the copy will wait", "public.guarded", checked)
	mustRun(t, "upgrade", "retry", s.name, "--accept", checked)
	awaitReady(t, s.name, "upgrade", "cutover")
	link := migrationOf(t, s.name).Link

	s.exec(admin, "set role clerk; create table later (id int primary key check (yes())); insert into later values (1)")
	s.awaitProblem("migration-differs")
	wantOutput(t, mustRun(t, "upgrade", "cutover", s.name, "--dry-run"), "--accept '"+later+"'")
	mustRun(t, "upgrade", "retry", s.name, "--accept", later)
	awaitMigration(t, s.name, "nothing differs", func(m *model.Migration) bool {
		return m.Rehearsal != nil && len(m.Rehearsal.Differences) == 0
	})
	if migrationOf(t, s.name).Link != link {
		t.Error("the copy has started over")
	}

	awaitReady(t, s.name, "upgrade", "cutover")
	mustRun(t, "upgrade", "cutover", s.name, "--yes")
	waitForResult(t, admin, majorVersion, "16")
	waitForResult(t, admin, "select count(*) from guarded, later", "1")
	awaitReady(t, s.name, "upgrade", "rollback")
}
