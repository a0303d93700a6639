package instance

import (
	"testing"
	"time"
)

// TestALongJobIsNoLongWait: a procedure has run for an hour and commits again and again. What waits is each commit, not the job.
func TestALongJobIsNoLongWait(t *testing.T) {
	const hour = time.Hour
	var w waits
	w.oldest(nil, 0, hour)
	for look, transaction := range []string{"7 100", "7 200", "7 300"} {
		if age := w.oldest([]string{transaction}, hour, hour+time.Duration(look+1)*time.Second); age > time.Second {
			t.Errorf("look %d: a commit has waited for %s", look, age)
		}
	}
	if age := w.oldest([]string{"7 300", "8 400"}, hour, hour+9*time.Second); age != 7*time.Second {
		t.Errorf("the same still waits: %s", age)
	}
	if age := w.oldest([]string{"9 500"}, 10*time.Millisecond, hour+20*time.Second); age != 10*time.Millisecond {
		t.Errorf("a statement that is younger than the look before: %s", age)
	}
}
