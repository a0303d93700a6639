package restore

import (
	"errors"
	"fmt"
	"io"
	"path/filepath"

	"github.com/pgctl/pgctl/model"
)

// feeder puts the segments of a route into a spool, just before a recovery asks for them. It leaves out those that need
// an edit. It belongs to one goroutine.
type feeder struct {
	spool *spool
	route route

	ahead    model.LSN // how far it provides segments
	next     model.LSN // the start of the segment that the recovery needs next
	provided model.LSN // the start of the first that has not been provided
}

// startFeeder returns one for a recovery that begins at an LSN. Its segments take at most room bytes, and one more.
func startFeeder(s *spool, r route, from model.LSN, room int64) *feeder {
	f := &feeder{spool: s, route: r}
	if s == nil || r.stop.End == 0 {
		return f
	}

	size := r.wal.SegmentSize
	f.ahead = min(max(r.window(), model.LSN(2*size)), model.LSN(room-room%size))
	f.next = from - from%model.LSN(size)
	f.provided = f.next
	f.provide()
	return f
}

// restored takes the name of a segment that the recovery has got. That first reads the segment with its checkpoint, out
// of turn, and may read its first segment twice.
func (f *feeder) restored(name string) {
	if f.ahead == 0 || name != f.route.wal.Segment(f.next) {
		return
	}

	size := model.LSN(f.route.wal.SegmentSize)
	f.spool.remove(f.route.wal.Segment(f.next - size))
	f.next += size
	f.provide()
}

func (f *feeder) provide() {
	w := f.route.wal
	for ; f.provided < min(f.next+f.ahead, f.route.stop.End); f.provided += model.LSN(w.SegmentSize) {
		name := w.Segment(f.provided)
		if len(f.route.stop.Edits.Patches[name]) > 0 {
			continue
		}
		to, finish, err := f.spool.create(name)
		if err != nil {
			continue
		}

		key := w.Key(f.provided)
		go func() {
			from, err := f.spool.take(w.Store, key)
			if err == nil {
				_, err = io.Copy(to, from)
				err = errors.Join(err, from.Close())
			}
			finish(err)
		}()
	}
}

// restoreCommand returns one for a recovery in dataDir that links segments from the spool, and runs fallback for all
// other files. Starting pgctl takes ten times as long.
func (s *spool) restoreCommand(dataDir, fallback string) string {
	if s == nil {
		return fallback
	}
	dir, _ := filepath.Rel(dataDir, s.dir) // both are absolute, and the result needs no quotes
	return fmt.Sprintf("while [ -e %[1]s/%%f%[2]s ]; do sleep 0.01; done; ln -f %[1]s/%%f %%p 2>/dev/null || exec %[3]s",
		dir, partSuffix, fallback)
}
