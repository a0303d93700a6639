package backups

import (
	"testing"
	"time"

	"github.com/pgctl/pgctl/model"
)

func TestWindowProblemsEndWithTheirEpoch(t *testing.T) {
	report := windowReport{
		epoch:     2,
		archived:  model.RecoveryPoint{LSN: 100},
		failure:   "the database system is shutting down",
		failsAt:   time.Second,
		overdueAt: time.Second,
	}

	if got := report.status(2, time.Minute); got.Error == "" || !got.Overdue {
		t.Errorf("in the same epoch: got %+v, want both problems", got)
	}
	if got := report.status(3, time.Minute); got.Error != "" || got.Overdue || got.Archived != report.archived {
		t.Errorf("in the next epoch: got %+v, want only the end of the archive", got)
	}
}
