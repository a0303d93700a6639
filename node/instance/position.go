package instance

import (
	"context"
	"time"

	"github.com/pgctl/pgctl/node"
	"github.com/pgctl/pgctl/node/ha"
	"github.com/pgctl/pgctl/node/model"
)

// positionEvery is how often the end of the log is noted, as long as it moves: data that an older snapshot
// took the place of is found out if it lacks more than was written in about twice that time.
const positionEvery = 10 * time.Second

// position is what the upkeep remembers about the end of the log.
type position struct {
	looked time.Duration
	seen   model.Position // where a record ended, or was about to begin, at the last look
	noted  model.Position
}

// notePosition notes beside the data, from time to time, up to where it holds the log.
func (s *localServer) notePosition(ctx context.Context, task node.Task) error {
	now, p := s.deps.Clock(), &s.tended.position
	if now-p.looked < positionEvery {
		return nil
	}
	p.looked = now
	server := task.View.Server
	next, flushed := server.Replayed, server.Replayed // of a standby, which replays only what is flushed
	if server.Primary {
		var err error
		if next, flushed, err = s.pg.LogEnds(ctx); err != nil {
			return err
		}
	}
	before := p.seen
	p.seen = model.Position{Timeline: server.Timeline, LSN: next}
	if before.Timeline != server.Timeline || before.LSN > flushed || before == p.noted {
		return nil // the next look is as good
	}
	if err := s.pg.NotePosition(before); err != nil {
		return err
	}
	p.noted = before
	return nil
}

// noteStop notes where the log of a server that was shut down in order ends, and first, durably, that it never leads an
// older epoch again: whoever takes over relies on that. Before it has stopped that would be no pledge: it may answer yet.
func (s *localServer) noteStop(ctx context.Context, epoch model.Epoch) error {
	data, err := s.pg.ControlData(ctx)
	if err != nil {
		return err
	}
	if err := s.noteLocal(func(l *ha.Local) { l.Promise = max(l.Promise, epoch) }); err != nil {
		return err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.settled = data
	s.stopped = &ha.Stopped{Epoch: epoch, At: model.Position{Timeline: data.Timeline, LSN: data.Checkpoint}}
	return nil
}
