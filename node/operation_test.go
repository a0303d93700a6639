package node

import (
	"testing"
	"time"

	"github.com/pgctl/pgctl/node/ha"
)

func TestErrorOfAnEarlierAttempt(t *testing.T) {
	for name, test := range map[string]struct {
		action               ha.Action
		failedAfter, running time.Duration
		reported             bool
	}{
		"a copy that has just begun":    {ha.Clone, 300 * time.Millisecond, time.Second, true},
		"a copy that has been admitted": {ha.Clone, 300 * time.Millisecond, time.Minute, false},
		"a copy that may fail as late":  {ha.Clone, time.Hour, 61 * time.Minute, true},
		"another step":                  {ha.Start, 300 * time.Millisecond, time.Minute, true},
	} {
		a := &agent{lastError: "failed", failedAfter: test.failedAfter, op: &operation{}}
		a.op.task.Action = test.action

		if reported := a.currentError(test.running) != ""; reported != test.reported {
			t.Errorf("%s: reported is %t", name, reported)
		}
	}
}
