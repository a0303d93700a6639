package backups

import (
	"errors"
	"testing"
	"time"

	"github.com/pgctl/pgctl/model"
)

func TestReadingBackFallsBehind(t *testing.T) {
	const day = 24 * time.Hour
	now := time.Date(2026, 12, 25, 0, 0, 0, 0, time.UTC)
	old := model.FileChecks{Since: now.Add(-31 * day), Unread: 9}
	for name, c := range map[string]struct {
		found    model.FileChecks
		failure  error
		interval time.Duration
		overdue  bool
		delay    time.Duration
	}{
		"caught up": {model.FileChecks{Since: now}, nil, 30 * day, false, time.Hour},
		"too slow":  {old, nil, 30 * day, true, time.Second},
		"in time":   {old, nil, 40 * day, false, time.Second},
		"failing":   {model.FileChecks{}, errors.New("timeout"), 30 * day, true, time.Minute},
		"off":       {old, nil, 0, false, time.Hour},
	} {
		next := nextChecks(old, c.found, c.failure, c.interval, now)
		if delay := readBackDelay(next, c.interval); next.Overdue(now) != c.overdue || delay != c.delay {
			t.Errorf("%s: %+v, again in %s", name, next, delay)
		}
	}
}
