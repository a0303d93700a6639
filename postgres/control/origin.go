package control

import (
	"encoding/binary"

	"github.com/pgctl/pgctl/model"
)

// maxOrigins bounds the number of segments that Origins opens.
const maxOrigins = 8

// The records of resource manager XLOG that can begin a timeline and hold a time in microseconds; see
// catalog/pg_control.h.
const (
	xlogEndOfRecovery       = 0x90
	xlogOverwriteContrecord = 0xD0
)

// Origins identifies timeline t, whose history is given, and its latest ancestors, newest first. It omits those whose
// first record is no longer in pg_wal or cannot be read.
func (i *Instance) Origins(t model.Timeline, history model.TimelineHistory) (origins []model.TimelineOrigin) {
	for n := len(history) - 1; n >= max(0, len(history)-maxOrigins); n-- {
		w := &walReader{files: i.Files(), dir: i.file("pg_wal"), newest: t, reached: t}
		_, end, err := w.next(history[n].End, 0)
		w.close()

		if err == nil && end != 0 && (w.isXLOG(xlogEndOfRecovery) || w.isXLOG(xlogOverwriteContrecord)) {
			checksum := binary.NativeEndian.Uint32(w.record[20:])
			origins = append(origins, model.TimelineOrigin{Timeline: t, Checksum: checksum})
		}
		t = history[n].Timeline
	}
	return origins
}
