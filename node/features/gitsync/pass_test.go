package gitsync

import (
	"testing"

	"github.com/pgctl/pgctl/model"
)

// Reapplying parameters that were rolled back would restart an instance at every check.
func TestRollbackIsRetriedOnlyOnRequest(t *testing.T) {
	p := &pass{sync: model.GitSync{Config: model.GitConfig{CorrectDrift: true}}}
	rolledBack := step{rolledBack: true}
	for _, f := range []model.GitFile{{State: model.GitSynced, Applied: true}, {State: model.GitFailed}} {
		if p.mayTake(rolledBack, &f) || !p.mayTake(step{}, &f) {
			t.Errorf("file %+v: a rollback is not told from other drift", f)
		}
	}
	if !p.mayTake(rolledBack, &model.GitFile{State: model.GitPending}) {
		t.Error("a new commit is not applied")
	}
	p.run.CorrectDrift = true
	if !p.mayTake(rolledBack, &model.GitFile{State: model.GitDrifted, Applied: true}) {
		t.Error("a requested correction is not applied")
	}
}
