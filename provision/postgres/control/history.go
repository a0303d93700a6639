package control

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"strconv"

	"github.com/pgctl/pgctl/node/model"
)

var (
	historyPattern = regexp.MustCompile(`^([0-9A-F]{8})\.history$`)
	segmentPattern = regexp.MustCompile(`^([0-9A-F]{8})([0-9A-F]{8})([0-9A-F]{8})(\.partial)?$`)
)

// History is the ancestry of a timeline as its history file in pg_wal says; empty for the first
// timeline and for a placeholder. CodeNotFound when the file is not there.
func (i *Instance) History(t model.Timeline) (model.TimelineHistory, error) {
	if t <= 1 {
		return nil, nil
	}
	text, err := ReadPlain(i.historyFile(t))
	if errors.Is(err, fs.ErrNotExist) {
		return nil, model.Errorf(model.CodeNotFound, "%s has no history of timeline %d", i.Name, t)
	}
	if err != nil {
		return nil, err
	}
	return model.ParseHistory(string(text))
}

func (i *Instance) historyFile(t model.Timeline) string {
	return filepath.Join(i.PGData(), "pg_wal", fmt.Sprintf("%08X.history", uint32(t)))
}

// writePlaceholders fills the numbers between two timelines with empty history files, so that a promotion takes the
// last one.
func (i *Instance) writePlaceholders(from, to model.Timeline) error {
	if exists(i.historyFile(to)) {
		return model.Errorf(model.CodeConflict, "%s knows timeline %d already", i.Name, to).
			WithHint("order a higher timeline")
	}
	for t := from + 1; t < to; t++ {
		if exists(i.historyFile(t)) {
			continue
		}
		if _, err := i.write(i.historyFile(t), nil); err != nil {
			return fmt.Errorf("placeholder for timeline %d: %w", t, err)
		}
	}
	return nil
}

// removeHistoriesAbove removes the history files of timelines above t: a standby that is started with
// them hangs without a word.
func (i *Instance) removeHistoriesAbove(t model.Timeline) error {
	entries, err := os.ReadDir(filepath.Join(i.PGData(), "pg_wal"))
	if err != nil {
		return err
	}
	for _, e := range entries {
		m := historyPattern.FindStringSubmatch(e.Name())
		if m != nil && parseHex(m[1]) > uint64(t) {
			if err := remove(filepath.Join(i.PGData(), "pg_wal", e.Name())); err != nil {
				return err
			}
			i.Log.Info("history file above the data's timeline removed", "instance", i.Name, "file", e.Name())
		}
	}
	return nil
}

// highestTimeline is the highest timeline of which a segment lies in pg_wal; with a segment number, of
// which that segment does. 0 when there is none.
func (i *Instance) highestTimeline(covers func(high, low uint64) bool) (model.Timeline, error) {
	entries, err := os.ReadDir(filepath.Join(i.PGData(), "pg_wal"))
	if err != nil {
		return 0, err
	}
	var highest model.Timeline
	for _, e := range entries {
		if m := segmentPattern.FindStringSubmatch(e.Name()); m != nil && covers(parseHex(m[2]), parseHex(m[3])) {
			highest = max(highest, model.Timeline(parseHex(m[1])))
		}
	}
	return highest, nil
}

// KeptLog is from where to where pg_wal has the log at most; 0 when that cannot be said. Segments that were made ready for
// later count.
func (i *Instance) KeptLog() (from, to model.LSN) {
	entries, err := os.ReadDir(filepath.Join(i.PGData(), "pg_wal"))
	if err != nil {
		return 0, 0
	}
	for _, e := range entries {
		m := segmentPattern.FindStringSubmatch(e.Name())
		info, err := e.Info()
		if m == nil || m[4] != "" || err != nil { // no segment, or recycled meanwhile
			continue
		}
		at := model.LSN(parseHex(m[2])<<32 + parseHex(m[3])*uint64(info.Size()))
		if to = max(to, at+model.LSN(info.Size())); from == 0 || at < from {
			from = at
		}
	}
	return from, to
}

// receivedTimeline is the timeline that the byte before an LSN was received on.
func (i *Instance) receivedTimeline(end model.LSN, segment uint64) (model.Timeline, error) {
	if segment == 0 || end == 0 {
		return 0, nil
	}
	last := uint64(end) - 1
	return i.highestTimeline(func(high, low uint64) bool {
		return high == last>>32 && low == last&0xFFFFFFFF/segment
	})
}

// parseHex reads what a pattern has matched as at most eight hexadecimal digits.
func parseHex(s string) uint64 {
	n, err := strconv.ParseUint(s, 16, 32)
	if err != nil {
		return 0
	}
	return n
}
