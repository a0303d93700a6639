package e2e

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/pgctl/pgctl/api"
)

// A goal brings a drill, and WAL that would break it brings a backup. Although only one backup is to be kept, the time
// before it can still be restored.
func TestRestoreTimeIsKept(t *testing.T) {
	rareCase(t, "backup")

	s := &backupStory{t: t, name: "goal"}
	policy := "keep: 1, maxDataLoss: 5s, schedule: " + distantSchedule + ", repository: " + archiveDir(t)
	declare := func(more string) { apply(t, manifest(s.name, 1, "pgctl: {backup: {"+policy+more+"}}")) }
	declare("")
	first := s.waitIdle(s.name, 1).Backups[0]
	early := s.commitUpTo(100)
	for _, command := range []string{"status goal", "restore goal --dry-run", "clone goal copy --dry-run"} {
		out, _ := runCLI("", strings.Fields(command)...)
		if !containsAll(out, []string{"takes about ", "(not measured yet)"}) {
			t.Errorf("pgctl %s lacks the prediction:\n%s", command, out)
		}
	}

	declare(", maxRestoreTime: 1s")
	base := s.awaitProblem("restore-time-unreachable").RestoreTime.BaseSeconds
	goal := int(base) + 3
	declare(fmt.Sprintf(", maxRestoreTime: %ds", goal))
	s.exec(dsn(t, s.name), "create table if not exists bulk with (autovacuum_enabled = off) as "+
		"select n, repeat('x', 100) from generate_series(1, 2000000) n")
	s.commitUpTo(200)

	time.Sleep(time.Until(first.Finished.Add(time.Minute))) // the pause before an extra backup
	s.awaitStatus("a backup has restored the goal", func(status api.ClusterStatus) bool {
		return !strings.Contains(status.Backups, first.ID) && status.RestoreTime.WALSeconds() < 2
	})
	if all := readBackups(t, s.name); !all.Backups[1].Extra || len(all.Holds) > 0 {
		t.Errorf("the first backup should stay without a hold, beside an extra one: %s", toJSON(all))
	}
	metrics := requestWithToken(t, raftLeader(t), createToken(t, "scraper", "--team", "acme"), "GET", "/metrics")
	if !containsAll(metrics, []string{"pgctl_cluster_restore_time_seconds{", "pgctl_cluster_max_restore_time_seconds{"}) {
		t.Errorf("the metrics lack the restore time:\n%s", metrics)
	}

	if out := mustRun(t, "clone", s.name, "latest"); strings.Contains(out, first.ID) {
		t.Errorf("the restore has not used the extra backup:\n%s", out)
	}
	waitForResult(t, dsn(t, "latest"), countNumbers, "200 up to 200")
	mustRun(t, "clone", s.name, "early", "--to-time", early.Format(time.RFC3339Nano))
	waitForResult(t, dsn(t, "early"), countNumbers, "100 up to 100")
}

// In each repository, the first backup outlives the retention and the later WAL, and still has its rows.
func TestMonthlyAndYearlyBackups(t *testing.T) {
	rareCase(t, "backup")

	s := &backupStory{t: t, name: "calendar"}
	apply(t, manifest(s.name, 1))
	s.commitUpTo(100)
	apply(t, manifest(s.name, 1, "pgctl: {backup: {keep: 1, keepMonthly: 2, schedule: "+distantSchedule+
		", repository: "+archiveDir(t)+", second: {keep: 1, keepYearly: 1, repository: "+archiveDir(t)+"}}}"))
	var before api.Backups
	eventually(t, "both repositories have a backup", func() (bool, string) {
		before = readBackups(t, s.name)
		return len(before.Verdicts) == 2 && before.Operations == nil, toJSON(before)
	})

	for _, rows := range []int{200, 300} {
		s.commitUpTo(rows)
		mustRun(t, "backup", "create", s.name)
		mustRun(t, "backup", "create", s.name, "--second")
	}
	list := mustRun(t, "backup", "list", s.name)
	for rule, id := range map[string]string{
		"monthly": before.Backups[0].ID, "yearly": before.SecondRepository.Backups[0].ID,
	} {
		if !strings.Contains(list, "only by its ID ("+rule+", until ") {
			t.Errorf("the list lacks the %s backup:\n%s", rule, list)
		}
		mustRun(t, "clone", s.name, rule, "--backup", id)
		waitForResult(t, dsn(t, rule), countNumbers, "100 up to 100")
	}
	waitHealthy(t, s.name, 0)
}
