package datacopy

import (
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/pgctl/pgctl/internal/clock"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/postgres/pgdata"
	"github.com/pgctl/pgctl/postgres/session"
)

// Two instances have different bytes in most pages, and write them to disk at different times. One thing holds all the
// same: after a checkpoint, the disk has every change that precedes its redo point. So if a peer has a version of a
// page from before that point, the instance must have that version or a later one, unless the page was removed.
//
// This file finds the pages whose LSNs seem to break that rule. judge.go rules out the harmless reasons. A comparison
// only ever blames the instance that is scrubbed; what a peer lacks is found by the scrub of that peer.

const (
	checkpointTimeout = 5 * time.Minute
	statementTimeout  = time.Minute
	// checkpointReplayTime is how long a standby gets to replay its primary's checkpoint. Without that, the comparison
	// leaves out what has changed since the one before.
	checkpointReplayTime = 3 * time.Second
	maxSuspectsPerFile   = 64
)

// Peer is another instance of the same cluster.
type Peer struct {
	Name     string `json:"name"`
	Conninfo string `json:"conninfo"` // see Connect
}

// position is how far an instance has come.
type position struct {
	systemID string
	model.Position
	standby bool
}

// position returns the end of the WAL that the instance has replayed or, as a primary, flushed.
func (s *Session) position(ctx context.Context) (p position, err error) {
	ctx, cancel := context.WithTimeout(ctx, statementTimeout)
	defer cancel()

	row, err := s.row(ctx, `select pg_is_in_recovery(),
		case when pg_is_in_recovery() then pg_last_wal_replay_lsn() else pg_current_wal_flush_lsn() end`)
	if err != nil {
		return p, err
	}
	system, err := s.row(ctx, "IDENTIFY_SYSTEM") // afterwards, so that the LSN is not of a later timeline
	if err != nil {
		return p, err
	}

	timeline, timelineErr := strconv.ParseUint(system[1], 10, 32)
	lsn, err := model.ParseLSN(row[1])
	at := model.Position{Timeline: model.Timeline(timeline), LSN: lsn}
	return position{systemID: system[0], Position: at, standby: row[0] == "t"}, errors.Join(err, timelineErr)
}

var errOtherHistory = errors.New("it is on another timeline")

// awaitPosition reports whether the instance reaches a position in time. It fails if it is on another history.
func (s *Session) awaitPosition(ctx context.Context, wanted position, patience time.Duration) (bool, error) {
	for deadline := clock.SinceBoot() + patience; ; {
		now, err := s.position(ctx)
		switch {
		case err != nil:
			return false, err
		case now.systemID != wanted.systemID || now.Timeline != wanted.Timeline:
			return false, errOtherHistory
		case now.LSN >= wanted.LSN || clock.SinceBoot() >= deadline:
			return now.LSN >= wanted.LSN, nil
		}

		if err := clock.Sleep(ctx, 20*time.Millisecond); err != nil {
			return false, err
		}
	}
}

// checkpoint makes a checkpoint or restartpoint, and returns its redo point. The role need not be allowed to run
// CHECKPOINT.
func (s *Session) checkpoint(ctx context.Context) (model.LSN, error) {
	ctx, cancel := context.WithTimeout(ctx, checkpointTimeout)
	defer cancel()

	redo, err := s.StartBackup(ctx, "pgctl checkpoint")
	if err != nil {
		return 0, err
	}
	_, err = s.row(ctx, "select lsn from pg_backup_stop(false)")
	return redo, err
}

// side is an instance in a comparison.
type side struct {
	name    string
	session *Session
	flushed model.LSN // its disk has all changes up to here
	err     error     // why it has dropped out

	// Only of a peer:
	mu       sync.Mutex
	sizes    map[string]int64   // of the files that are compared
	suspects map[string][]int64 // by file, the offsets of pages of which it seems to have a later version
	behind   map[string]bool    // by first segment, the relations in which it seems to lack a change itself
	lags     bool               // it has not caught up in time
}

// comparison compares an instance with its peers. Its failures only make a side drop out.
type comparison struct {
	Scrub
	reader *Reader
	self   *side
	peers  []*side
}

// startComparison connects to all sides and has them write their pages. The result must be closed.
func startComparison(ctx context.Context, s Scrub, reader *Reader) *comparison {
	c := &comparison{Scrub: s, reader: reader, self: &side{}}
	if len(s.Peers) == 0 {
		return c
	}

	c.self.session, c.self.err = Connect(ctx, s.Conninfo+" dbname=postgres")
	for _, peer := range s.Peers {
		p := &side{name: peer.Name, err: c.self.err, suspects: map[string][]int64{}, behind: map[string]bool{}}
		if p.err == nil {
			p.session, p.err = Connect(ctx, peer.Conninfo)
		}
		c.peers = append(c.peers, p)
	}

	if s.Restored.LSN != 0 {
		c.self.flushed = s.Restored.LSN
		flushAll(ctx, c.active())
	} else if len(c.active()) > 0 {
		flushAll(ctx, append(c.active(), c.self))
	}

	for _, p := range c.active() {
		if _, p.err = c.awaitPeer(ctx, p, 0); p.err == nil {
			p.sizes, p.err = p.session.mainForks(ctx)
		}
	}
	return c
}

func (c *comparison) close() {
	for _, s := range append(c.peers, c.self) {
		if s.session != nil {
			s.session.Close()
		}
	}
}

// active returns the peers that have not dropped out.
func (c *comparison) active() []*side {
	return slices.DeleteFunc(slices.Clone(c.peers), func(p *side) bool { return p.err != nil })
}

// flushAll makes a checkpoint on the primary if that is among the sides, and then restartpoints on the standbys.
func flushAll(ctx context.Context, sides []*side) {
	var primary position
	var standbys []*side
	for _, s := range sides {
		var at position
		at, s.err = s.session.position(ctx)
		switch {
		case s.err != nil:
		case at.standby:
			standbys = append(standbys, s)
		default:
			s.flushed, s.err = s.session.checkpoint(ctx)
			if s.err == nil {
				primary, s.err = s.session.position(ctx)
			}
		}
	}

	for _, s := range standbys {
		_, _ = s.session.awaitPosition(ctx, primary, checkpointReplayTime) // it only widens the comparison
		s.flushed, s.err = s.session.checkpoint(ctx)
	}
}

// awaitPeer reports whether a peer gets as far in time as the instance is now. It fails unless both have one history.
func (c *comparison) awaitPeer(ctx context.Context, p *side, patience time.Duration) (bool, error) {
	if c.self.err != nil {
		return false, c.self.err
	}
	own, err := c.self.session.position(ctx)
	if err != nil {
		return false, err
	}

	if c.Restored.LSN != 0 {
		own.Position = c.Restored
	}
	return p.session.awaitPosition(ctx, own, patience)
}

// mainForks returns the sizes of the files that hold the data of logged relations. Like PostgreSQL, it ignores a
// segment that follows an incomplete one.
func (s *Session) mainForks(ctx context.Context) (map[string]int64, error) {
	ctx, cancel := context.WithTimeout(ctx, checkpointTimeout)
	defer cancel()
	files, err := s.list(ctx)

	listed := map[string]int64{}
	for _, f := range files {
		if file, ok := pgdata.ParseRelationFile(f.Path); ok && file.IsMain() && !f.Dir {
			listed[f.Path] = f.Size
		}
	}

	sizes := map[string]int64{}
	for first := range listed {
		for n, name := 1, first; first == pgdata.FirstSegment(first) && listed[name] > 0; n++ {
			sizes[name] = listed[name]
			if listed[name] < pgdata.SegmentSize {
				break
			}
			name = pgdata.SegmentPath(first, pgdata.MainFork, uint32(n))
		}
	}
	return sizes, err
}

// piece is at most a chunk of a file, with the LSNs of the pages that the instance has there.
type piece struct {
	Extent
	own []model.LSN
}

// check compares up to chunksPerStatement pieces with all peers. It is safe for concurrent use.
func (c *comparison) check(ctx context.Context, pieces []piece) {
	for _, p := range c.peers {
		c.checkAgainst(ctx, p, pieces)
	}
}

func (c *comparison) checkAgainst(ctx context.Context, p *side, pieces []piece) {
	p.mu.Lock()
	defer p.mu.Unlock()
	pieces = slices.DeleteFunc(slices.Clone(pieces), func(e piece) bool { return e.Offset >= p.sizes[e.Path] })
	if p.err != nil || len(pieces) == 0 {
		return
	}

	var theirs [][]model.LSN
	theirs, p.err = p.session.readLSNs(ctx, pieces)
	for n, lsns := range theirs {
		e := pieces[n]
		for i, lsn := range lsns {
			var ours model.LSN
			if i < len(e.own) {
				ours = e.own[i]
			}

			if c.mustHave(lsn) && ours < lsn && len(p.suspects[e.Path]) < maxSuspectsPerFile {
				p.suspects[e.Path] = append(p.suspects[e.Path], e.Offset+int64(i)*pgdata.PageSize)
			}
			if lsn < ours && ours <= p.flushed {
				p.behind[pgdata.FirstSegment(e.Path)] = true
			}
		}
	}
}

// mustHave reports whether a change with that LSN has been written to the instance's disk.
func (c *comparison) mustHave(lsn model.LSN) bool {
	return firstLoggedLSN <= lsn && lsn <= c.self.flushed
}

// checkAbsent compares what the peers have beyond the instance's files. It must follow all calls of check. It fails
// only if ctx ends.
func (c *comparison) checkAbsent(ctx context.Context, files []Extent) error {
	own := map[string]int64{}
	for _, f := range files {
		own[f.Path] = f.Size - f.Size%pgdata.PageSize
	}

	for _, p := range c.active() {
		var pieces []piece
		for _, name := range slices.Sorted(maps.Keys(p.sizes)) {
			for at := own[name]; at < p.sizes[name] && p.err == nil; at += chunkSize {
				if len(p.suspects[name]) == maxSuspectsPerFile {
					break
				}
				e := Extent{Path: name, Offset: at, Size: min(p.sizes[name]-at, chunkSize)}
				if err := c.Limiter.Wait(ctx, int(e.Size)); err != nil {
					return err
				}

				pieces = append(pieces, piece{Extent: e})
				if len(pieces) == chunksPerStatement {
					c.checkAgainst(ctx, p, pieces)
					pieces = nil
				}
			}
		}
		c.checkAgainst(ctx, p, pieces)
	}
	return nil
}

// readLSNs returns, for each piece, the LSNs of the pages that the instance has on disk.
func (s *Session) readLSNs(ctx context.Context, pieces []piece) (all [][]model.LSN, err error) {
	ctx, cancel := context.WithTimeout(ctx, statementTimeout)
	defer cancel()

	values := make([]string, len(pieces))
	for n, e := range pieces {
		values[n] = fmt.Sprintf("(%d,%s,%d,%d)", n, session.Literal(e.Path), e.Offset, e.Size)
	}
	rows, err := query(ctx, s.conn, fmt.Sprintf(`select (select string_agg(substr(data, at + 1, %d), '' order by at)
			from generate_series(0, length(data) - %d, %[2]d) at)
		from (select n, pg_read_binary_file(path, start, size, true) data
			from (values %s) v (n, path, start, size) order by n offset 0) chunk`,
		lsnSize, pgdata.PageSize, strings.Join(values, ",")))
	if err != nil {
		return nil, err
	}
	if len(rows) != len(pieces) {
		return nil, errMalformedRow
	}

	for _, row := range rows {
		data, err := hex.DecodeString(strings.TrimPrefix(row[0], `\x`))
		if err != nil {
			return nil, err
		}
		all = append(all, pageLSNs(data, lsnSize))
	}
	return all, nil
}
