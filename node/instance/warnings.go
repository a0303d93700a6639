package instance

import (
	"context"
	"math"
	"strings"
	"time"

	"github.com/pgctl/pgctl/node/model"
	"github.com/pgctl/pgctl/provision/postgres/control"
)

// warnings is what the upkeep remembers about dangers that only people can end.
type warnings struct {
	disk        filling
	unprotected string // as told last
	cancelled   control.Cancellations
	untold      int           // cancelled commits
	quiet       time.Duration // until then they are only counted
}

// warn looks for them; waits says whether commits here wait for standbys. Nothing else depends on it, so what fails
// is looked at again next time.
func (s *localServer) warn(ctx context.Context, waits bool, now time.Duration) {
	w := &s.tended.warnings
	if room, err := s.pg.Room(); err == nil {
		if left, news := w.disk.look(room, now); news {
			s.note(model.SeverityWarning, "disk.filling", "the disk of %s has %s left, and at the pace of the last minutes is full in %s: make room on %s, and never remove WAL by hand",
				s.self.Name, model.FormatBytes(int64(room)), left.Round(time.Minute), s.self.Host)
		}
	}
	if n, err := w.cancelled.Count(s.pg); err == nil {
		w.untold += n
	}
	if w.untold > 0 && now >= w.quiet {
		s.note(model.SeverityWarning, "commits.cancelled", "commits that were cancelled while they waited for standbys: %d; "+
			"their clients were told of success, with a warning, and a failover at that time may have lost them", w.untold)
		w.untold, w.quiet = 0, now+time.Minute
	}
	if !waits {
		return
	}
	found, err := s.pg.Unprotected(ctx)
	if text := strings.Join(found, "; "); err == nil && text != w.unprotected {
		if w.unprotected = text; text != "" {
			s.note(model.SeverityWarning, "commits.unprotected", "a failover can lose commits made under %.1000s; set it to on unless that is wanted", text)
		}
	}
}

const (
	fillingMemory = 10 * time.Minute // WAL comes and goes between checkpoints, temporary files sooner
	fillingWarned = time.Hour        // before a disk is full
)

// filling foresees when a disk is full, by an exponentially weighted moving average of its pace.
type filling struct {
	at   time.Duration // of the last look; 0: none yet
	room uint64        // then
	pace float64       // bytes a second
	told bool
}

// look takes how many bytes are left now. When the disk has come to be full soon, it says in what time.
func (f *filling) look(room uint64, now time.Duration) (left time.Duration, news bool) {
	if passed := (now - f.at).Seconds(); f.at > 0 && passed > 0 {
		weight := 1 - math.Exp(-passed/fillingMemory.Seconds())
		f.pace += weight * ((float64(f.room)-float64(room))/passed - f.pace)
	}
	f.at, f.room = now, room
	fullWithin := func(d time.Duration) bool { return f.pace*d.Seconds() > float64(room) }
	if f.told || !fullWithin(fillingWarned) {
		f.told = f.told && fullWithin(3*fillingWarned) // not again and again at the border
		return 0, false
	}
	f.told = true
	return time.Duration(float64(room) / f.pace * float64(time.Second)), true
}
