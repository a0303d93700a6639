package control

import (
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/postgres/wal"
)

// maxOrigins bounds the number of segments that Origins opens.
const maxOrigins = 8

// Origins identifies timeline t, whose history is given, and its latest ancestors, newest first. It omits those whose
// first record is no longer in pg_wal or cannot be read.
func (i *Instance) Origins(t model.Timeline, history model.TimelineHistory) (origins []model.TimelineOrigin) {
	for n := len(history) - 1; n >= max(0, len(history)-maxOrigins); n-- {
		w, err := i.localWAL(t, nil)
		if err != nil {
			break
		}

		// These records can begin a timeline, and hold a time in microseconds.
		r, found, _ := w.recordAt(history[n].End)
		if found && (r.Kind() == wal.EndOfRecovery || r.Kind() == wal.OverwriteContrecord) {
			origins = append(origins, model.TimelineOrigin{Timeline: t, Checksum: r.Checksum()})
		}
		t = history[n].Timeline
	}
	return origins
}
