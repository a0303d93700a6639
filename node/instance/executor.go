package instance

import (
	"context"
	"errors"
	"os"
	"time"

	"github.com/pgctl/pgctl/internal/clock"
	"github.com/pgctl/pgctl/internal/planted"
	"github.com/pgctl/pgctl/node"
	"github.com/pgctl/pgctl/node/ha"
	"github.com/pgctl/pgctl/node/model"
	"github.com/pgctl/pgctl/provision/postgres/config"
	"github.com/pgctl/pgctl/provision/postgres/control"
)

// Do carries one step out. Each is safe to repeat after a crash in its middle.
func (s *localServer) Do(ctx context.Context, task node.Task) error {
	s.know(task)
	switch task.Do {
	case ha.Initialize:
		return s.initialize(ctx, task)
	case ha.CopyData:
		return s.copyData(ctx, task)
	case ha.Start:
		return s.start(ctx, task)
	case ha.Stop:
		return s.stop(ctx, task)
	case ha.Detach:
		return s.detach(ctx, task)
	case ha.ReadLog:
		return s.readLog(ctx)
	case ha.PromiseTo:
		return s.noteLocal(func(l *ha.Local) { // whoever can pledge is consistent: a rewind before it is over
			l.Promise, l.Rewinding, l.Rewound = max(l.Promise, task.Epoch), 0, false
			if own := task.View.Disowned(); own != task.View.Local {
				l.Mark, l.Ahead = own.Mark, own.Ahead
			}
		})
	case ha.Follow, ha.CatchUp:
		return s.follow(ctx, task)
	case ha.Rewind:
		return s.rewind(ctx, task)
	case ha.Promote:
		return s.promote(ctx, task)
	case ha.MakeSlots:
		return s.makeSlots(ctx, task)
	case ha.Confirm:
		return s.confirm(ctx, task)
	case ha.Open:
		return s.open(ctx, task)
	case ha.Close:
		return s.shut(ctx)
	case ha.Restart:
		return s.restart(ctx, task)
	case ha.Reload:
		return s.pg.Reload(ctx)
	case ha.Checkpoint:
		return s.pg.PrepareStop(ctx)
	case ha.Arm:
		return s.arm(task)
	case ha.Disarm:
		return s.disarm()
	}
	return model.Errorf(model.CodeInternal, "there is no step %q", task.Do)
}

// prepare makes the life's folder with what an instance needs before there is data.
func (s *localServer) prepare(ctx context.Context) error {
	_, err := s.writeSecrets(ctx)
	return err
}

// takeCertificate has a running server show its certificate, which is renewed now and then.
func (s *localServer) takeCertificate(ctx context.Context) error {
	certificate, _, _, err := s.deps.TLS()
	if err != nil || string(certificate) == s.tended.certificate {
		return err
	}
	changed, err := s.writeSecrets(ctx)
	if err == nil && changed {
		err = s.pg.Reload(ctx)
	}
	if err == nil {
		s.tended.certificate = string(certificate)
	}
	return err
}

// writeSecrets writes password and certificate for Postgres, and says whether they are new.
func (s *localServer) writeSecrets(ctx context.Context) (changed bool, err error) {
	passwords, err := s.deps.Passwords(ctx, s.self.Cluster)
	if _, missing := os.Stat(s.pg.Passfile()); err != nil && missing == nil {
		s.log.Info("no server of the store says the passwords; those on disk are used", "error", err)
		return false, nil
	}
	if err != nil {
		return false, err
	}
	cert, key, ca, err := s.deps.TLS()
	if err != nil {
		return false, err
	}
	return s.pg.WriteSecrets(control.Secrets{Password: passwords[config.ReplicationRole], Cert: cert, Key: key, CA: ca})
}

func (s *localServer) initialize(ctx context.Context, task node.Task) error {
	if err := s.prepare(ctx); err != nil {
		return err
	}
	if err := s.pg.Init(ctx, task.Cluster.Spec.InitDB); err != nil {
		return err
	}
	return s.adopt(ctx, 1, 0)
}

// adopt notes what a directory that was just made is.
func (s *localServer) adopt(ctx context.Context, mark model.Timeline, epoch model.Epoch) error {
	data, err := s.pg.ControlData(ctx)
	if err != nil {
		return err
	}
	return s.noteLocal(func(l *ha.Local) {
		l.SystemID, l.Mark, l.Promise = data.SystemID, max(l.Mark, mark), max(l.Promise, epoch)
	})
}

// adoptFound notes it of a directory that was made just before the daemon was killed.
func (s *localServer) adoptFound(ctx context.Context) error {
	s.mu.Lock()
	adopted := s.local.SystemID != ""
	s.mu.Unlock()
	if adopted {
		return nil
	}
	data, err := s.pg.ControlData(ctx)
	if err != nil {
		return err
	}
	return s.adopt(ctx, data.Timeline, 0)
}

func (s *localServer) copyData(ctx context.Context, task node.Task) error {
	if err := s.prepare(ctx); err != nil {
		return err
	}
	source := task.View.Source
	progress := func(done, total int64) {
		s.mu.Lock()
		defer s.mu.Unlock()
		if s.toCopy == 0 { // not before: it has waited for a checkpoint
			s.copyBegan = s.deps.Clock()
		}
		s.copied, s.toCopy = uint64(done), uint64(total)
	}
	err := s.pg.BaseBackup(ctx, s.pg.Upstream(source.From(), source.Port, "pgctl-copy"), s.self.Incarnation.Slot(), progress)
	progress(int64(s.copied), 0)
	if errors.Is(err, control.ErrDamaged) {
		s.note(model.SeverityError, "data.damaged", "pages of the leader on %s are damaged, and are copied as they are: look at its disk, and at what its log names (%v)", source.From(), err)
	}
	if err != nil {
		return err
	}
	return s.adopt(ctx, source.Timeline, task.Epoch)
}

// start starts closed, waiting for nobody's acknowledgement but that of an instance that does not
// exist, and without upstream.
func (s *localServer) start(ctx context.Context, task node.Task) error {
	if was := &task.View.Server; was.Crashed && was.Signal {
		s.makeTablespace(ctx)
	}
	err := s.startOnce(ctx, task)
	s.noteStart(err)
	if err != nil {
		s.mu.Lock()
		s.ready = false // other data may have been put in its place: the next look finds out
		s.mu.Unlock()
	}
	return err
}

// makeTablespace lets a standby get past a CREATE TABLESPACE whose folder only the leader's host has. Where that fails the start
// is tried all the same: its error has what the server says.
func (s *localServer) makeTablespace(ctx context.Context) {
	switch dir, err := s.pg.MakeTablespace(ctx); {
	case err != nil:
		s.log.Warn("the folder of a tablespace was not made", "error", err)
	case dir != "":
		s.note(model.SeverityWarning, "tablespace.made", "%s lacked the folder %s of a new tablespace, which was made: see that it is on the right disk", s.self.Host, dir)
	}
}

func (s *localServer) startOnce(ctx context.Context, task node.Task) error {
	if err := s.endedEarly(); err != nil {
		return err
	}
	if err := s.prepare(ctx); err != nil {
		return err
	}
	if err := s.adoptFound(ctx); err != nil {
		return err
	}
	reserve := s.pg.KeepReserve
	if task.Reads {
		reserve = s.pg.FreeReserve
	}
	if err := reserve(); err != nil {
		s.log.Warn("the reserve for a full disk", "error", err)
	}
	if err := s.pg.SetStandby(task.Standby); err != nil { // before: the configuration of a standby differs
		return err
	}
	err := s.assume(ctx, func(p *runtimeConfig) {
		if planted.CrashedOpens.On() && p.Started {
			return
		}
		p.Names, p.Lax, p.Upstream, p.Open, p.ReplayNow, p.Started = config.Nobody, false, nil, task.Reads, task.Standby, true
		p.CopySlots = p.CopySlots && config.Decodes(task.Cluster.Spec.Parameters) // which a server with a lower wal_level must never be told
		if task.Upstream {
			p.Upstream = s.upstreamOf(task)
		}
	})
	if err != nil {
		return err
	}
	if err := s.pg.Start(ctx); err != nil || task.Standby {
		s.begun.Store(err == nil)
		if err == nil && !task.Upstream {
			s.startedAlone()
		}
		return err
	}
	if err := s.awaitRunning(ctx); err != nil {
		return err
	}
	return s.ensureReplication(ctx)
}

// endedEarly is the error of a start that seemed to succeed: nobody waits for a standby to take sessions,
// and its server was never seen to do so before it was gone.
func (s *localServer) endedEarly() error {
	if s.begun.Swap(false) {
		return s.pg.Ended()
	}
	return nil
}

const lookAgain = 5 * time.Millisecond

// awaitRunning waits until the server takes sessions; it may have to recover first.
func (s *localServer) awaitRunning(ctx context.Context) error {
	for {
		seen, err := s.pg.Observe(ctx)
		switch {
		case err == nil && seen.State == control.Running:
			return nil
		case seen.State == control.Down:
			return s.pg.Ended()
		}
		if err := clock.Sleep(ctx, lookAgain); err != nil {
			return err
		}
	}
}

// emptied waits until the server keeps clients out, then ends the sessions of others until none is seen.
func (s *localServer) emptied(ctx context.Context) error {
	if err := s.pg.AwaitRead(ctx); err != nil {
		return err
	}
	return s.dismissed(ctx)
}

// dismissed ends the sessions of others until none is seen.
func (s *localServer) dismissed(ctx context.Context) error {
	if planted.OlderSessionsLeft.On() {
		return nil
	}
	for {
		left, err := s.pg.TerminateSessions(ctx)
		if err != nil || left == 0 {
			return err
		}
		if err := clock.Sleep(ctx, lookAgain); err != nil {
			return err
		}
	}
}

// detach makes sure that nothing streams into this instance, nor will after a restart. It goes on
// serving reads, unless it is to lead: that it closes then is one thing less to wait for when it is promoted.
func (s *localServer) detach(ctx context.Context, task node.Task) error {
	planned := task.View.Leadership.Switchover
	err := s.assume(ctx, func(p *runtimeConfig) {
		if !planted.PromiseUndone.On() {
			p.Upstream = nil
		}
		p.ReplayNow, p.Names = true, config.Nobody
		p.Open = p.Open && (planned == nil || planned.To != s.self.Incarnation)
	})
	if err != nil {
		return err
	}
	within, cancel := context.WithTimeout(ctx, ha.DetachWithin)
	defer cancel()
	for read := false; ; {
		if !read { // as long as the server goes by the old settings another receiver may come
			read = s.pg.AwaitRead(within) == nil
		}
		gone, err := s.pg.TerminateReceiver(within)
		if err == nil && gone && read {
			if err := s.unblock(ctx); err != nil {
				s.log.Info("sessions that may hold up replay could not be ended; it is tried again", "error", err)
			}
			return nil
		}
		if clock.Sleep(within, lookAgain) != nil {
			break
		}
	}
	if err := ctx.Err(); err != nil {
		return err
	}
	s.log.Warn("the WAL receiver does not end; the instance is restarted without upstream")
	if _, err := s.pg.Stop(ctx, ha.StopFailover); err != nil {
		return err
	}
	err = s.pg.StartRecruit(ctx)
	if err == nil {
		s.startedAlone()
	}
	return err
}

// follow streams from the leader under the epoch's name, and serves reads; the timeline is noted before. Who only catches
// up from another recruit lets nobody else in than before: it is still part of an election.
func (s *localServer) follow(ctx context.Context, task node.Task) error {
	err := s.noteLocal(func(l *ha.Local) {
		l.Follows(task.Step)
	})
	if err != nil {
		return err
	}
	s.mu.Lock()
	s.alone = 0
	s.mu.Unlock()
	err = s.assume(ctx, func(p *runtimeConfig) {
		p.Upstream = s.upstreamOf(task)
		p.CopySlots = p.CopySlots && !p.Leads // its own would be in the way: see copySlots
		p.Leads = false
		if task.Do == ha.Follow {
			p.ReplayNow, p.Promoted, p.Open, p.Hurry = false, nil, true, false
		}
	})
	if err != nil {
		return err
	}
	if seen, err := s.pg.Observe(ctx); err == nil && (seen.Alone || task.View.Server.Unasked) {
		if _, err := s.pg.Stop(ctx, ha.StopFailover); err != nil {
			return err
		}
		return s.pg.Start(ctx)
	}
	return nil
}

func (s *localServer) upstreamOf(task node.Task) *upstream {
	source := task.View.Source
	_, name := ha.Upstream(&task.View.Leadership, s.self.Incarnation)
	return &upstream{Host: source.From(), Port: source.Port, Name: name}
}
