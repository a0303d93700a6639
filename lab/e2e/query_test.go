package e2e

import (
	"regexp"
	"strings"
	"testing"
)

// What the role of a query can do, and what SQL has changed, only PostgreSQL can tell.
func TestQuestionsToAllClusters(t *testing.T) {
	rareCase(t, "clusters")

	one := strings.Replace(manifest("one", 1, "pgctl: {class: gold}"), `"15"}`, `"15", parameters: {work_mem: 5MB}}`, 1)
	apply(t, strings.Join([]string{goldClass("lock_timeout: 9s, work_mem: 6MB"), one, manifest("two", 2)}, "---\n"))
	if out := mustRun(t, "cluster", "deviations", "two"); strings.Count(out, "\n") != 1 {
		t.Errorf("a new cluster deviates:\n%s", out)
	}

	asSuperuser := func(sql string) string {
		return mustRun(t, "psql", "one", "-U", "postgres", "-d", "app", "--", "-Atc", sql)
	}
	asSuperuser("create table private (n int); create table open (n int); grant all on open to public")
	asSuperuser("create role mallory superuser login; alter database app set lock_timeout = 0")
	asSuperuser("alter system set jit = off")
	asSuperuser("create role pgctl_query superuser login") // which must not be the one that is used
	wantOutput(t, strings.Join(strings.Fields(mustRun(t, "cluster", "deviations")), " "),
		"one manifest spec.postgresql.parameters.work_mem 5MB 6MB", "one sql role mallory LOGIN, SUPERUSER",
		"one sql database app: lock_timeout 0 9s", "one sql ALTER SYSTEM: jit off")

	operator := createToken(t, "asker", "--role", "operator", "--team", "acme")
	query := func(sql string, more ...string) []string {
		return append([]string{"cluster", "query", "--token-file", operator, "--sql", sql}, more...)
	}
	wantOutput(t, strings.Join(strings.Fields(mustRun(t, query("show work_mem")...)), " "),
		"CLUSTER work_mem one 5MB two 4MB")
	const timeouts = "select current_setting('lock_timeout') || '/' || current_setting('statement_timeout')"
	wantOutput(t, mustRun(t, query(timeouts, "one")...), "9s/0") // those of the cluster
	waitForOutput(t, []string{"events", "two", "--audit"}, "asker", "show work_mem")
	viewer := createToken(t, "onlooker", "--role", "viewer")
	wantOutput(t, mustFail(t, "", "cluster", "query", "--token-file", viewer, "--sql", "select 1"), "permission denied")

	for sql, refusal := range map[string]string{
		"table private":                       "permission denied",
		"insert into open values (1)":         "read-only",
		"commit; insert into open values (1)": "multiple commands",
		"set transaction read write":          "before any query",
		"prepare transaction 'left'":          "exported snapshots",
		"set role postgres":                   "permission denied",
		"select pg_read_file('PG_VERSION')":   "permission denied",
		"select pg_sleep(5)":                  "statement timeout",
		"select repeat('x', 10000000)":        "has failed",
		"select generate_series(1, 10000000)": "cut off|statement timeout",
		"do $$ begin loop begin perform pg_sleep(9); exception when query_canceled then end; end loop; end $$": "has failed",
	} {
		out := mustFail(t, "", query(sql, "-d", "app", "--time-limit", "1s", "one")...)
		if !regexp.MustCompile(refusal).MatchString(out) {
			t.Errorf("%s: %.500s", sql, out)
		}
	}
	const leftovers = "select (select count(*) from pg_roles where rolname = 'pgctl_query') + " +
		"(select count(*) from pg_stat_activity where application_name = 'pgctl-query')"
	if out := asSuperuser(leftovers); strings.TrimSpace(out) != "0" {
		t.Errorf("roles or sessions are left: %s", out)
	}

	_, host := primaryOf(t, "one")
	killHost(t, host)
	eventually(t, "an answer from the other cluster", func() (bool, string) {
		out, err := runCLI("", query("select 'alive' state")...)
		return err != nil && strings.Contains(out, "one did not answer") && strings.Contains(out, "alive"), out
	})
}
