package autovacuum

import (
	"context"
	"encoding/json"
	"errors"
	"io/fs"
	"path/filepath"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/postgres/control"
	"github.com/pgctl/pgctl/postgres/wal"
	"github.com/pgctl/pgctl/system/userfs"
)

// A Loss is the last promotion or crash of a primary.
type Loss struct {
	// At is its time, or zero if there was none. The counters of a table are right once it has been analyzed after that.
	At time.Time `json:"at,omitzero"`
	// Recounting is true until that has been done for the tables that autovacuum looks after.
	Recounting bool `json:"recounting,omitempty"`
}

// LastLoss asks the primary pg through conn. It returns the error of the query or of the file system.
func LastLoss(ctx context.Context, conn *pgx.Conn, pg *control.Handle) (Loss, error) {
	s, err := readServer(ctx, conn, pg)
	if err != nil {
		return Loss{}, err
	}

	n := readNote(pg).updated(s)
	if n.Original {
		return Loss{}, nil
	}
	return Loss{At: n.Since, Recounting: s.enabled && !n.Done}, nil
}

// server is what a primary says about its counters.
type server struct {
	now   time.Time
	since time.Time // of the last promotion, crash or initdb, whichever was last
	// untouched is true if it was never promoted, and its last start was a clean one.
	untouched bool
	// flushed is true after the first checkpoint of its timeline. Until then, the files of visibility maps can be stale.
	flushed bool
	enabled bool // autovacuum runs
}

// serverSQL: initdb and crash recovery reset all statistics, and date that in pg_stat_archiver.
const serverSQL = `select now(), pg_postmaster_start_time(), (select stats_reset from pg_stat_archiver), ` +
	wal.TimelineSQL + `, (pg_control_checkpoint()).timeline_id,
	current_setting('autovacuum')::bool and current_setting('track_counts')::bool`

func readServer(ctx context.Context, conn *pgx.Conn, pg *control.Handle) (s server, err error) {
	var started time.Time
	var timeline, checkpointed model.Timeline
	err = conn.QueryRow(ctx, serverSQL).Scan(&s.now, &started, &s.since, &timeline, &checkpointed, &s.enabled)
	if err != nil {
		return s, err
	}
	s.flushed = checkpointed == timeline

	// A promotion writes this file.
	history, err := pg.Files().Stat(filepath.Join(pg.PGData(), "pg_wal", wal.HistoryName(timeline)))
	if errors.Is(err, fs.ErrNotExist) {
		s.untouched = s.since.Before(started)
		return s, nil
	}
	if err == nil && history.ModTime().After(s.since) {
		s.since = history.ModTime()
	}
	return s, err
}

// A note is kept next to the data directory, so that a restart of the daemon or of PostgreSQL repeats no recount.
type note struct {
	Since    time.Time `json:"since"`              // server.since
	Original bool      `json:"original,omitempty"` // that was initdb, so nothing is lost
	Done     bool      `json:"done,omitempty"`
	// Interrupted counts the recounts in a row that another loss has cut short.
	Interrupted int `json:"interrupted,omitempty"`
}

// updated returns the note for the present counters of s. n is the stored one, if any.
func (n note) updated(s server) note {
	switch {
	case n.Since.Equal(s.since):
		return n
	case n.Since.IsZero():
		return note{Since: s.since, Original: s.untouched, Done: s.untouched}
	case n.Done:
		return note{Since: s.since}
	default:
		return note{Since: s.since, Interrupted: n.Interrupted + 1}
	}
}

func noteFile(pg *control.Handle) string { return filepath.Join(pg.Dir(), "recount.json") }

// readNote returns the zero note if the file is missing or unreadable, which at worst repeats a recount.
func readNote(pg *control.Handle) (n note) {
	text, err := userfs.Own.ReadFile(noteFile(pg))
	if err != nil || json.Unmarshal(text, &n) != nil {
		return note{}
	}
	return n
}

func (n note) write(pg *control.Handle) error {
	text, err := json.Marshal(n)
	if err != nil {
		return err
	}
	return control.WriteDurable(noteFile(pg), text)
}
