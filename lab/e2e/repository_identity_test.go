package e2e

import (
	"errors"
	"os"
	"strings"
	"testing"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/model"
)

// An empty directory takes the place of the repository twice: for a while, and then for good.
func TestRepositoryIdentity(t *testing.T) {
	rareCase(t, "backup")

	s, repository := newWindowStory(t, "share", 1)
	s.awaitRestorable(s.commitUpTo(10), 1)
	replace := func() {
		if err := errors.Join(os.Rename(repository, repository+"-away"), os.Mkdir(repository, 0o700)); err != nil {
			t.Fatal(err)
		}
		setMode(t, repository, 0o777|os.ModeSticky)
	}
	wantOutput(t, mustRun(t, "backup", "accept", repository), "is already the repository")

	replace()
	waiting := s.commitUpTo(20)
	switchSegment(t, s.name, s.name+"-0")
	s.awaitProblem("archive-failing")
	status := s.awaitProblem("repository-mismatch")
	if status.Problems[0].Code != "repository-mismatch" || !latestRestorable(status).Before(waiting) {
		t.Errorf("the status hides the cause, or calls waiting WAL restorable: %s", toJSON(status))
	}
	wantOutput(t, mustFail(t, "", "doctor"), "is not the repository")

	late := &backupStory{t: t, name: "late", version: s.version, backup: s.backup}
	if out, err := runCLI(late.manifest(late.name, 1), "apply", "-f", "-", "--yes", "--wait=false"); err != nil {
		t.Fatalf("apply: %v\n%s", err, out)
	}
	late.awaitProblem("backup-failed")
	late.awaitProblem("repository-mismatch")

	// The removal fails if anything was written.
	if err := errors.Join(os.Remove(repository), os.Rename(repository+"-away", repository)); err != nil {
		t.Fatal(err)
	}
	s.awaitRestorable(waiting, 1)
	if countEvents(t, s.name, model.EventArchiveGap)+countEvents(t, s.name, model.EventBackupUnusable) != 0 {
		t.Errorf("there were false alarms:\n%s", mustRun(t, "events", s.name))
	}

	late.waitIdle(late.name, 1)
	purgeCluster(t, late.name)

	lost := s.backups().Backups[0].ID
	replace()
	_, accept, _ := strings.Cut(s.awaitProblem("repository-mismatch").Problems[0].Hint, ", run ")
	runRemedy(t, api.Problem{Command: accept})
	s.awaitStatus("a new backup", func(status api.ClusterStatus) bool {
		return status.Health == api.LevelHealthy && !strings.Contains(status.Backups, lost)
	})
	s.awaitRestorable(s.commitUpTo(30), 1)
}
