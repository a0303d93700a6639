package control

import (
	"context"
	"errors"
	"fmt"
	"strconv"

	"github.com/jackc/pgx/v5"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/postgres/session"
	"github.com/pgctl/pgctl/postgres/wal"
)

// No SQL function returns the timeline that a standby replays; only IDENTIFY_SYSTEM does. That needs a WAL sender,
// which pg_stat_replication would list as a standby. So the agent asks on a connection of its own, and only if the
// timeline can have changed.

// replayTimeline is what a session knows about the timeline of its standby.
type replayTimeline struct {
	model.Position      // the replay position at which it was last known; zero if it never was
	received       bool // the receive position is on that timeline too
}

// standbyEnd returns the timeline and position that IDENTIFY_SYSTEM would, given what s has just read. It needs
// connLock.
func (i *Instance) standbyEnd(ctx context.Context, s *observeResult) (model.Timeline, model.LSN, error) {
	known := &i.replayed
	streams := s.Receiver != nil && s.Receiver.Status == "streaming"
	onKnown := streams && s.Receiver.Timeline == known.Timeline && s.ReceivedTimeline == known.Timeline
	known.received = known.received || onKnown

	switch {
	case known.Timeline == 0:
	case s.Replay == known.LSN && s.Receive <= s.Replay:
		return known.Timeline, s.Replay, nil
	case s.Receive > s.Replay && !known.received:
	case onKnown || !i.mayKnowTimelineAfter(known.Timeline):
		known.LSN = s.Replay
		return known.Timeline, max(s.Replay, s.Receive), nil
	}

	timeline, end, err := i.identifyStandby(ctx)
	if err != nil {
		return 0, 0, err
	}
	if timeline != known.Timeline {
		*known = replayTimeline{Position: model.Position{Timeline: timeline}}
	}
	if end == s.Replay {
		known.LSN = end
	}
	known.received = known.received || (streams && s.Receiver.Timeline == timeline)
	return timeline, end, nil
}

// mayKnowTimelineAfter reports whether pg_wal has the history file of a later timeline, or cannot be read. PostgreSQL
// stores that file before it receives or replays any WAL of the timeline.
func (i *Instance) mayKnowTimelineAfter(timeline model.Timeline) bool {
	highest, err := i.highestTimeline(func(f wal.File) bool { return f.Kind == wal.History })
	return err != nil || highest > timeline
}

// identifyStandby calls identify on a new connection. PostgreSQL reserves no WAL senders for superusers, so it evicts a
// client's if necessary.
func (i *Instance) identifyStandby(ctx context.Context) (model.Timeline, model.LSN, error) {
	conn, err := i.openSender(ctx, func() (*pgx.Conn, error) { return i.dial(ctx, "", session.Identify("pgctl-agent")) })
	if err != nil {
		return 0, 0, err
	}
	timeline, end, err := identify(ctx, conn)
	return timeline, end, errors.Join(err, closeConn(conn))
}

// identify runs IDENTIFY_SYSTEM and returns the timeline and end of WAL: flushed on a primary, received or replayed on
// a standby.
func identify(ctx context.Context, c *pgx.Conn) (model.Timeline, model.LSN, error) {
	results, err := c.PgConn().Exec(ctx, "IDENTIFY_SYSTEM").ReadAll()
	if err != nil {
		return 0, 0, err
	}
	if len(results) != 1 || len(results[0].Rows) != 1 || len(results[0].Rows[0]) < 3 {
		return 0, 0, errors.New("IDENTIFY_SYSTEM: unexpected result")
	}

	row := results[0].Rows[0]
	timeline, err := strconv.ParseUint(string(row[1]), 10, 32)
	if err != nil {
		return 0, 0, fmt.Errorf("IDENTIFY_SYSTEM: %w", err)
	}
	lsn, err := model.ParseLSN(string(row[2]))
	return model.Timeline(timeline), lsn, err
}
