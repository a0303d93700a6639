package ha

import (
	"slices"
	"testing"
	"time"

	"github.com/pgctl/pgctl/model"
)

// readings returns when a reader that first reads at start and then looks every second does so again, in two minutes.
func readings(table Timetable, n Need, e Evidence, start time.Duration) (at []time.Duration) {
	last := start
	for now := start + time.Second; now <= start+2*time.Minute; now += time.Second {
		if table.IsDue(n, e, last, now) {
			at = append(at, now)
			last = now
		}
	}
	return at
}

func TestFactsAreReadOnEvidence(t *testing.T) {
	const often, rarely = 24, 2
	writing := Evidence{Unchanged: true}
	idle := Evidence{Unchanged: true, Idle: true}

	for _, c := range []struct {
		subject  Subject
		evidence Evidence
		want     int
	}{
		{Catalogs, Evidence{}, often},
		{Catalogs, writing, rarely},
		{Roles, Evidence{}, often},
		{Roles, writing, rarely},
		{Data, writing, often},
		{Data, idle, rarely},
		{Untraced, idle, often},
	} {
		if got := readings(TimetableOf("a"), Need{c.subject, 5 * time.Second}, c.evidence, time.Hour); len(got) != c.want {
			t.Errorf("subject %d with %+v is read at %v, want %d times", c.subject, c.evidence, got, c.want)
		}
	}
}

func TestReadersOfAnInstanceAreInStep(t *testing.T) {
	calm := Evidence{Unchanged: true}
	audits := readings(TimetableOf("a"), Need{Catalogs, 5 * time.Second}, calm, time.Hour)
	others := readings(TimetableOf("a"), Need{Data, 10 * time.Second}, calm, time.Hour-7*time.Second)
	if !slices.Contains(others, audits[0]) {
		t.Errorf("one reader reads at %v, another at %v", audits, others)
	}

	moments := map[time.Duration]bool{}
	for _, i := range []model.Incarnation{"t3ojuqk3", "a56dmbo0", "k2c8xw1f", "p0qz7h4m", "d9vne5rb", "w4yb6sjt"} {
		moments[readings(TimetableOf(i), Need{Catalogs, 5 * time.Second}, calm, time.Hour)[0]] = true
	}
	if len(moments) < 4 {
		t.Errorf("six instances are audited at %v", moments)
	}
}
