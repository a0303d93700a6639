package scenario

import (
	"slices"
	"testing"
)

func TestJudgeLoss(t *testing.T) {
	e := evidence{
		everywhere:   rows{1},
		archived:     rows{1, 2},
		beforeRevert: rows{1, 2, 3, 4, 5},
		witnesses:    []witness{{rows: rows{1, 3}}, {rows: rows{1, 2, 3, 4}, late: true}},
	}

	for _, forbidden := range []int64{1, 2, 3, 6} {
		if _, err := e.judgeLoss(rows{forbidden}); err == nil {
			t.Errorf("the loss of row %d was excused", forbidden)
		}
	}
	if recoverable, err := e.judgeLoss(rows{4, 5}); err != nil || !slices.Equal(recoverable, rows{4}) {
		t.Errorf("of the rows 4 and 5, %v are recoverable: %v", recoverable, err)
	}
}
