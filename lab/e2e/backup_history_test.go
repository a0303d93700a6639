package e2e

import (
	"fmt"
	"strings"
	"testing"
)

// markAndDrop returns a time at which the table had n rows, and then drops it.
func (s *backupStory) markAndDrop(n int) (point string) {
	target := dsn(s.t, s.name)
	s.insertUpTo(target, n)
	point = s.query(target, "clock_timestamp()")
	s.exec(target, "drop table if exists numbers")
	return point
}

// expectCopy restores the cluster as a new one, which must have n rows, and returns the output.
func (s *backupStory) expectCopy(point string, n int) string {
	s.t.Helper()
	name := fmt.Sprint(s.name, "-", n)
	out := mustRun(s.t, "clone", s.name, name, "--to-time", point, "--timeout", waitTimeout.String())
	waitForResult(s.t, dsn(s.t, name), countNumbers, fmt.Sprintf("%d up to %[1]d", n))
	waitForResult(s.t, dsn(s.t, name), "select count(*) from pg_publication where pubname ~ '^pgctl_link'", "0")
	purgeCluster(s.t, name)
	return out
}

func (s *backupStory) waitPurged() {
	s.t.Helper()
	purgeCluster(s.t, s.name)
	eventually(s.t, s.name+" is purged", func() (bool, string) {
		out, err := runCLI("", "show", s.name)
		return err != nil && strings.Contains(out, "there is no cluster"), out
	})
}

// Moments from before a change of repository and before a purge are restored by name and time, until they expire.
func TestRestoreAcrossRepositoriesAndPurge(t *testing.T) {
	rareCase(t, "backup")

	first := archiveDir(t)
	second := archiveDir(t)
	s := &backupStory{t: t, name: "moved", version: "15", backup: "repository: " + first}
	apply(t, s.manifest(s.name, 1))
	s.waitIdle(s.name, 1)
	beforeChange := s.markAndDrop(100)
	s.backup = "repository: " + second
	apply(t, s.manifest(s.name, 1))
	eventually(t, "the second repository has a backup", func() (bool, string) {
		out := readBackups(t, s.name)
		return len(out.Earlier) == 1 && len(out.Backups) == 1 && out.Operations == nil, fmt.Sprintf("%+v", out)
	})
	if out := mustRun(t, "backup", "list", s.name); !containsAll(out, []string{first, second, "change of repository"}) {
		t.Errorf("the list lacks a period:\n%s", out)
	}
	s.expectCopy(beforeChange, 100)

	beforePurge := s.markAndDrop(200)
	s.waitPurged()
	if out := mustRun(t, "backup", "list"); !strings.Contains(out, "purged; earlier backups from") {
		t.Errorf("the summary lacks the purged cluster:\n%s", out)
	}
	s.expectCopy(beforePurge, 200)

	gone := func(pattern string) {
		t.Helper()
		eventually(t, pattern+" is deleted", func() (bool, string) {
			out, _ := runCLI("", "backup", "list", s.name)
			return countFiles(t, pattern) == 0, out
		})
	}
	apply(t, s.manifest(s.name, 1)) // its first backup is the third, of which two are kept
	gone(first + "/moved")
	if countFiles(t, second+"/moved/*/catalog/*") != 2 {
		t.Error("a backup that the policy keeps was deleted")
	}
	s.waitIdle(s.name, 1)
	mustRun(t, "backup", "create", s.name, "--no-expiry")
	s.waitPurged()
	wantOutput(t, mustRun(t, "backup", "prune", s.name, "--confirm", s.name, "--wait=false"), "created with --no-expiry")
	gone(second + "/moved")
}

// A moment from before an upgrade is restored as a cluster of the old version.
func TestRestoreBeforeMajorUpgrade(t *testing.T) {
	rareCase(t, "backup")

	newest := installNewest(t)
	s := &backupStory{t: t, name: "upgraded", version: "15", backup: "repository: " + archiveDir(t)}
	apply(t, s.manifest(s.name, 1))
	s.waitIdle(s.name, 1)
	point := s.markAndDrop(100)
	s.version = newest
	if out, err := runCLI(s.manifest(s.name, 1), "apply", "-f", "-", "--yes", "--timeout=3m"); err != nil {
		t.Fatalf("the upgrade has failed: %v\n%s", err, out)
	}
	if out := mustRun(t, "backup", "list", s.name); !strings.Contains(out, "before a major upgrade") {
		t.Errorf("the list lacks the old version:\n%s", out)
	}
	if out := mustFail(t, "", "restore", s.name, "--to-time", point, "--dry-run"); !strings.Contains(out, "pgctl clone") {
		t.Errorf("a restore in place across the upgrade:\n%s", out)
	}
	if out := s.expectCopy(point, 100); !strings.Contains(out, "PostgreSQL 15 in ") {
		t.Errorf("the plan does not name the version:\n%s", out)
	}
}
