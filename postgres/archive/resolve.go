package archive

import (
	"cmp"
	"errors"
	"fmt"
	"time"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/postgres/wal"
)

// Errors of Resolve that no change to the archive, other than more WAL, can fix.
var (
	ErrBeyond       = errors.New("the target lies beyond the archived WAL")
	ErrLaterBackup  = errors.New("the backup holds a commit from after the target")
	ErrNoSuchCommit = errors.New("the WAL has no commit with that ID; a failover may have discarded it")
)

// Goal is what a recovery is asked for.
type Goal struct {
	Backup model.BaseBackup
	Target model.Clone         // only its Time, or LSN and Timeline; without either, the last commit
	Known  model.RecoveryPoint // how far the archive has been seen to reach, if that is known
	Listed model.LSN           // see WAL.End
}

// Stop is the record after which a recovery must end.
type Stop struct {
	Start, End model.LSN
	Timeline   model.Timeline
	LastCommit time.Time // zero if the WAL of the backup and after it has none
	Edits      Edits

	MaxPrepared int // the highest value to which the WAL changes max_prepared_transactions

	Replayed model.WALAmount // from the first segment of the backup up to End
	Read     model.WALAmount // includes what had to be read beyond End
}

// Resolve reads the WAL from a backup up to a target, and returns the last commit at or before that target, or the end
// of the backup if that is later. Replaying more could apply work that no rollback undoes, such as DROP DATABASE.
//
// Commits count in the order of the WAL, so the first later one ends the search. If none follows, g.Known must vouch
// for the target. All WAL up to g.Known and g.Listed is expected: its absence is an error, and never the end.
func (w WAL) Resolve(g Goal) (stop Stop, err error) {
	known, err := w.vouched(g.Known)
	if err != nil {
		return stop, err
	}

	var read model.LSN
	edits := editor{wal: w, backupEnd: g.Backup.End, overwritten: map[string]model.LSN{}}
	reached := false
	end := max(g.Listed, known.LSN, g.Backup.End)
	for r, readErr := range w.Records(g.Backup.Start, end) {
		read = max(read, r.End)
		err = readErr
		if err != nil {
			break
		}

		t, commit := r.Stamp()
		later := (g.Target.LSN != 0 && r.End > g.Target.LSN) || (!g.Target.Time.IsZero() && t.After(g.Target.Time))
		reached = later && stop.End != 0
		if reached {
			isTargetCommit := commit && r.Start == g.Target.LSN && w.TimelineAt(r.Start+1) == g.Target.Timeline
			if g.Target.Timeline != 0 && !isTargetCommit {
				return stop, ErrNoSuchCommit
			}
			break
		}
		if later && commit {
			return stop, ErrLaterBackup
		}

		edits.note(r)
		stop.Read = stop.Read.Plus(amountOf(r))
		if r.Kind() == wal.ParameterChange {
			stop.MaxPrepared = max(stop.MaxPrepared, r.MaxPrepared())
		}
		if commit {
			stop.LastCommit = t
		}
		if r.End >= g.Backup.End && (commit || endsMove(r) || stop.End == 0) {
			stop.Start = r.Start
			stop.End = r.End
			stop.Replayed = stop.Read
			stop.Timeline = w.TimelineAt(r.End)
		}
	}

	if err == nil { // including the beginning of a record that is cut off
		read = max(read, w.floor(end-1)+model.LSN(w.SegmentSize))
	}
	if w.beforeRecords(g.Target.LSN) && read == w.floor(g.Target.LSN) {
		read = g.Target.LSN
	}
	proven := stop.LastCommit
	if read >= known.LSN && known.Time.After(proven) {
		proven = known.Time
	}

	switch target := g.Target; {
	case stop.End == 0:
		return stop, cmp.Or(err, fmt.Errorf("the WAL has no record that ends the backup at %s", g.Backup.End))
	case reached, target.LSN != 0 && target.LSN <= read, !target.Time.IsZero() && !target.Time.After(proven):
	case err != nil:
		return stop, fmt.Errorf("%w; the WAL before it ends at %s", err, describeEnd(read, proven))
	case target.HasTarget():
		return stop, fmt.Errorf("%w, which ends at %s", ErrBeyond, describeEnd(read, proven))
	}

	stop.Edits, err = edits.upTo(stop.End)
	return stop, err
}

func amountOf(r wal.Record) model.WALAmount {
	a := model.WALAmount{Span: int64(r.End - r.Start), Records: 1}
	if r.Kind() != wal.Switch { // which ends with its segment
		a.Bytes = a.Span
	}
	return a
}

func describeEnd(lsn model.LSN, t time.Time) string {
	if t.IsZero() {
		return "LSN " + lsn.String()
	}
	return fmt.Sprintf("%s (LSN %s)", t.UTC().Format(time.RFC3339Nano), lsn)
}

// beforeRecords reports whether lsn precedes all records of its segment, which is then not needed to reach it.
func (w WAL) beforeRecords(lsn model.LSN) bool { return lsn-w.floor(lsn) <= wal.SegmentHeaderSize }

// vouched returns what a point that the archive once reached says about its current history.
func (w WAL) vouched(p model.RecoveryPoint) (model.RecoveryPoint, error) {
	switch end, inHistory := w.History.EndOf(p.Timeline); {
	case p.Timeline > w.History.Parent().Timeline:
		return p, model.Errorf(model.CodeNotFound, "gap in the WAL archive: timeline %d is missing", p.Timeline)
	case !inHistory:
		return model.RecoveryPoint{}, nil
	case p.LSN > end: // a failover has discarded the rest
		return model.RecoveryPoint{LSN: w.floor(end)}, nil
	case w.beforeRecords(p.LSN):
		p.LSN = w.floor(p.LSN)
	}
	return p, nil
}
