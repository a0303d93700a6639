package instance

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/pgctl/pgctl/internal/planted"
	"github.com/pgctl/pgctl/node"
	"github.com/pgctl/pgctl/node/ha"
	"github.com/pgctl/pgctl/node/model"
	"github.com/pgctl/pgctl/provision/postgres/config"
	"github.com/pgctl/pgctl/provision/postgres/control"
)

const (
	oldestEvery   = 2 * time.Second // a primary looks from where on it has its log
	progressEvery = time.Second     // processes are looked at; whoever makes none for ten seconds has failed

	arriveWithin = 300 * time.Millisecond // a record of the leader; a look that waits for longer would be told too late
)

// Observe is one cheap look at the instance.
func (s *localServer) Observe(ctx context.Context) node.Observed {
	o := node.Observed{Server: ha.Server{Directory: ha.NoDirectory, State: ha.Absent}}
	if !s.checkDirectory(&o) {
		return o
	}
	seen, err := s.pg.Observe(ctx)
	if err != nil {
		o.Detail, o.Mute = err.Error(), seen.State == control.Starting // by its pid file it takes sessions
	}
	o.Stray, o.Unsynced = seen.Stray, !s.inherited.done.Load()
	s.expel(ctx, seen.Senders)
	s.observeGuard(&o, seen)
	s.mu.Lock()
	defer s.mu.Unlock()
	o.Local, o.Version, o.Pending, o.InPlace, o.Slots = s.local, s.pg.Version.Version, s.pending, s.inPlace, seen.Slots
	o.Applied, o.Refuses, o.SortsOtherwise = s.applied, s.trial.other, len(s.missorted) > 0
	o.Open, o.Promoted, o.Stopped = s.runtimeConfig.Open, s.runtimeConfig.Promoted, s.stopped
	if s.stopped != nil {
		o.Handed = s.stopped.Epoch
	}
	if up := s.runtimeConfig.Upstream; up != nil {
		o.Upstream, o.Address = up.Name, up.Host
	}
	_, err = os.Stat(filepath.Join(s.pg.PGData(), "standby.signal"))
	o.Signal = err == nil
	s.senders = len(seen.Senders)
	o.Overridden = s.watchNames(seen)
	o.State, o.Detail = stateOf(seen.State), cmp.Or(o.Detail, seen.Why)
	s.noteDown(&o)
	if o.State == ha.Starting {
		s.observeStarved(&o, &seen)
	}
	if o.State == ha.Down {
		if err := s.pg.Behind(); model.CodeOf(err) == model.CodeRefused {
			o.Trouble = err.Error()
		}
	}
	if o.State == ha.Running {
		s.begun.Store(false)
		s.runs()
	}
	o.Senders = sendersOf(seen)
	switch {
	case o.State != ha.Running:
		s.atEnd = 0
		s.readControl(ctx, &o)
		o.Timeline = s.settled.Timeline
		if now := s.deps.Clock(); s.movedAt == 0 || now-s.movedAt >= progressEvery {
			s.moved, s.movedAt = s.pg.Processes.Progress(s.pg.PGData()), now
		}
		o.Progress = s.copied + s.moved
		o.Open = o.Open && o.State != ha.Down
		if o.State == ha.Starting && s.local.Rewound {
			_, o.Ends = s.pg.KeptLog()
		}
		return o
	case seen.InRecovery:
		s.observeStandby(&o, seen)
	default:
		s.observePrimary(ctx, &o, seen)
	}
	return o
}

// checkDirectory says whether there is a data directory of this life that can be used.
func (s *localServer) checkDirectory(o *node.Observed) bool {
	s.mu.Lock()
	systemID, ready, copied, toCopy, began := s.local.SystemID, s.ready, s.copied, s.toCopy, s.copyBegan
	o.Local = s.local
	s.mu.Unlock()
	if o.Progress = copied; toCopy > 0 {
		o.Detail = copyText(copied, toCopy, s.deps.Clock()-began)
	}
	if _, err := os.Stat(s.pg.PGData()); err == nil && ready {
		o.Directory = ha.ReadyDirectory
		return true
	}
	exists, err := s.pg.Exists(systemID)
	if !exists && err == nil && o.Local.Incarnation != "" { // it was here: without the folder around it the disk is missing
		around := s.pg.Data // of a pool it is on the disk, else it may be where that is mounted
		if around == s.deps.Disks.usual {
			around = filepath.Join(around, "instances")
		}
		_, err = os.Stat(around)
	}
	switch {
	case err != nil && model.CodeOf(err) != model.CodeRefused: // no file could be opened, say: it is looked at again
		o.Directory, o.State, o.Detail = ha.ReadyDirectory, ha.Starting, err.Error()
		if errors.Is(err, syscall.EIO) || errors.Is(err, fs.ErrNotExist) { // its disk: nothing is known to be lost, but it cannot lead
			o.Failed = "its disk does not answer: " + err.Error()
		}
	case err != nil:
		o.Trouble, o.Directory = err.Error(), ha.ReadyDirectory
	case exists:
		o.Directory = ha.ReadyDirectory
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.ready = exists && err == nil
	return s.ready
}

// copyText says how far a copy is and, once its pace can be told, for how long the cluster has to do without it.
func copyText(copied, whole uint64, took time.Duration) string {
	text := fmt.Sprintf("%d %% of %s are copied", 100*copied/whole, model.FormatBytes(int64(whole)))
	if took < 5*time.Second || copied == 0 || copied >= whole {
		return text
	}
	minutes := math.Ceil(took.Minutes() * float64(whole-copied) / float64(copied))
	return fmt.Sprintf("%s; redundancy is reduced for about %.0f min more", text, minutes)
}

func stateOf(s control.State) ha.State {
	switch s {
	case control.Running:
		return ha.Running
	case control.Down:
		return ha.Down
	case control.Absent:
		return ha.Absent
	}
	return ha.Starting
}

// noteDown tells a server that went by itself from one that was stopped.
func (s *localServer) noteDown(o *node.Observed) {
	now := s.deps.Clock()
	if o.State != ha.Down {
		s.downSince = 0
		return
	}
	if s.downSince == 0 {
		s.downSince = now
	}
	o.Crashed, o.DownFor = s.runtimeConfig.Started, now-s.downSince
}

// readControl reads pg_control while the server is down, and while a new leader's checkpoint does not
// show its timeline yet.
func (s *localServer) readControl(ctx context.Context, o *node.Observed) {
	data, err := s.pg.ControlData(ctx)
	if err == nil {
		s.settled = data
	} else if o.Detail == "" {
		o.Detail = err.Error()
	}
}

func (s *localServer) observeStandby(o *node.Observed, seen control.Observation) {
	o.Timeline, o.Replayed, o.End, o.Paused = seen.Timeline, seen.Replay, seen.End, seen.Paused
	o.History, _ = s.pg.History(seen.Timeline) // none for a first timeline
	o.Parent = o.History.Parent()
	if seen.Receiver != nil {
		o.Receiver, s.primaryEnd = seen.Receiver.Name, seen.Receiver.LatestEnd
	}
	switch {
	case s.runtimeConfig.Upstream == nil:
		o.Upstream = seen.Upstream // still in force: what was written last did not reach the server
	case seen.Alone:
		o.Upstream = "none before a restart"
	}
	o.PrimaryEnd, o.Restores = s.primaryEnd, s.mayRestore(seen.Replay, seen.Receiver != nil)
	delayed := s.cluster.Spec.Tags[s.self.Name].Delay > 0 && seen.Streamed // what it received is known, replayed or not
	if (seen.AtEnd || delayed) && seen.Receiver == nil {
		s.atEnd++
	} else {
		s.atEnd = 0
	}
	o.AtEnd = s.atEnd > 1
	switch {
	case seen.Streamed:
		o.Position = seen.End
	case o.AtEnd, planted.PositionTooLow.On():
		o.Position = model.Position{Timeline: seen.Timeline, LSN: seen.Replay}
	}
	o.Progress = uint64(seen.Replay) + uint64(seen.Receive)
	switch {
	case o.Paused:
		o.Detail = cmp.Or(o.Detail, "its replay is paused")
	case o.Receiver != "":
		o.Detail = cmp.Or(o.Detail, "streams from "+seen.Receiver.Host)
	case !o.AtEnd:
		o.Detail = cmp.Or(o.Detail, "replays its log")
	}
}

// endOfLog is what was read of a server that takes no sessions.
type endOfLog struct {
	pid int // of its postmaster
	at  model.Position
}

// observeStarved sees to a standby that takes no sessions before it has more log: once its files were read, it passes for one
// that has replayed everything. Nothing may come to that log meanwhile: so it counts only for a server that was started
// without upstream.
func (s *localServer) observeStarved(o *node.Observed, seen *control.Observation) {
	o.Starved = s.startup.Starved(s.pg, s.deps.Clock())
	if o.Starved == 0 {
		return
	}
	if s.startup.Asks {
		o.Receiver = "connects"
	}
	o.Detail = "waits for more log before it takes sessions: a long transaction was open at its last checkpoint"
	switch end := s.unasked.at; {
	case o.Upstream != "":
	case s.alone != seen.PID:
		o.Upstream = ha.Unsure
	case s.unasked.pid == seen.PID:
		o.State, o.Starved, o.Unasked = ha.Running, 0, true
		seen.InRecovery, seen.AtEnd, seen.Timeline, seen.End, seen.Replay = true, true, end.Timeline, end, end.LSN
	}
}

// startedAlone notes that the server which runs now was started without upstream.
func (s *localServer) startedAlone() {
	pid, _, _, _ := s.pg.Processes.Find(s.pg.PGData())
	s.mu.Lock()
	defer s.mu.Unlock()
	s.alone = pid
}

// readLog finds the end of such a standby's log.
func (s *localServer) readLog(ctx context.Context) error {
	pid, _, _, _ := s.pg.Processes.Find(s.pg.PGData())
	end, err := s.pg.EndOfLog(ctx)
	if err != nil {
		return err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.unasked = endOfLog{pid, end}
	return nil
}

func (s *localServer) observePrimary(ctx context.Context, o *node.Observed, seen control.Observation) {
	o.Primary, o.Timeline, o.End, o.Replayed = true, seen.Timeline, seen.End, seen.End.LSN
	o.Position, o.Waiting = seen.End, s.waits.oldest(seen.Waiting, seen.OldestWait, s.deps.Clock())
	o.History, _ = s.pg.History(seen.Timeline) // none for a first timeline
	o.Parent = o.History.Parent()
	o.Progress = uint64(seen.End.LSN)
	if s.settled.Timeline != seen.Timeline {
		s.readControl(ctx, o)
	}
	o.Checkpoint = s.settled.Timeline
	if now := s.deps.Clock(); s.oldest == 0 || now-s.oldestAt > oldestEvery {
		s.oldest, _ = s.pg.KeptLog()
		s.oldestAt = now
		s.lookAtBacklog(now)
	}
	o.Oldest, o.Archived, o.Unarchived, o.HoldsVacuum = s.oldest, s.archive.backlog.From, s.archive.trouble, s.holds
	if s.confirmed != nil && s.pid == seen.PID {
		o.Confirmed = s.confirmed
	}
	if seen.SyncNames == s.runtimeConfig.Names {
		o.Names = model.SyncRule{Standbys: config.Named(seen.SyncNames), Acks: config.Needed(seen.SyncNames)}
	}
	o.Unbroken = s.promoted == seen.PID && !s.runtimeConfig.Lax && s.written.doubts == s.written.dispelled
}

// sendersOf are the members that stream from a server, in the order of their lives.
func sendersOf(seen control.Observation) (senders []ha.Sender) {
	for _, sender := range seen.Senders {
		if incarnation, epoch, ok := sender.Member(); ok {
			senders = append(senders, ha.Sender{
				Incarnation: incarnation, Epoch: epoch, Streaming: sender.State == "streaming", Flushed: sender.Flush, Replied: sender.Replied,
			})
		}
	}
	slices.SortFunc(senders, func(a, b ha.Sender) int { return strings.Compare(string(a.Incarnation), string(b.Incarnation)) })
	return senders
}

// AwaitEnd waits for the end of the postmaster.
func (s *localServer) AwaitEnd(ctx context.Context) bool { return s.pg.AwaitEnd(ctx) }

// Prove looks for signs of life on a path of its own. An answer of any kind is life.
func (s *localServer) Prove(ctx context.Context) error {
	h := s.pg.HealthProbe(ctx)
	switch {
	case h.Full:
		return fmt.Errorf("%w: %v", node.ErrDiskFull, h.Errors)
	case (h.Session || h.Replication) && h.Disk:
		return nil
	case h.Frozen:
		return fmt.Errorf("%w: %v", node.ErrFrozen, h.Errors)
	}
	return model.Errorf(model.CodeUnavailable, "no sign of life: %v", h.Errors)
}

// ProbePrimary looks at the leader as its member does: whether it answers, is open, and whether a
// record written there arrives here.
func (s *localServer) ProbePrimary(ctx context.Context, host string, port int) ha.Probe {
	found := s.pg.ProbePrimary(ctx, s.pg.Upstream(host, port, "pgctl-probe"))
	s.mu.Lock()
	up := s.runtimeConfig.Upstream // by its name, epoch and all: a leader may have lost its daemon before it heard that it resumes
	s.mu.Unlock()
	p := ha.Probe{
		Answered: found.Answered, Refused: found.Refused, Closed: found.Closed,
		Needs: config.Needed(found.Names), Counts: up != nil && strings.Contains(found.Names, `"`+up.Name+`"`),
	}
	ctx, cancel := context.WithTimeout(ctx, arriveWithin)
	defer cancel()
	for found.Written > 0 && found.Open && ctx.Err() == nil && !p.Progress {
		seen, err := s.pg.Observe(ctx)
		if err != nil {
			break
		}
		p.Progress = seen.Receive >= found.Written
		if !p.Progress {
			time.Sleep(20 * time.Millisecond)
		}
	}
	return p
}
