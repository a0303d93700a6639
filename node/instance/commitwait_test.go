package instance

import (
	"testing"
	"time"
)

// A procedure has run for an hour and commits repeatedly. Each commit's wait is measured separately.
func TestCommitWaitIgnoresStatementAge(t *testing.T) {
	const hour = time.Hour
	var w commitWaits
	w.longest(nil, 0, hour)
	for i, transaction := range []string{"7 100", "7 200", "7 300"} {
		if age := w.longest([]string{transaction}, hour, hour+time.Duration(i+1)*time.Second); age > time.Second {
			t.Errorf("observation %d: wait = %s", i, age)
		}
	}
	if age := w.longest([]string{"7 300", "8 400"}, hour, hour+9*time.Second); age != 7*time.Second {
		t.Errorf("same commit still waiting: wait = %s", age)
	}
	if age := w.longest([]string{"9 500"}, 10*time.Millisecond, hour+20*time.Second); age != 10*time.Millisecond {
		t.Errorf("statement newer than the previous observation: wait = %s", age)
	}
}
