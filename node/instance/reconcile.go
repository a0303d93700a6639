package instance

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/pgctl/pgctl/node"
	"github.com/pgctl/pgctl/node/ha"
	"github.com/pgctl/pgctl/node/model"
	"github.com/pgctl/pgctl/provision/postgres/config"
	"github.com/pgctl/pgctl/provision/postgres/control"
	"github.com/pgctl/pgctl/provision/postgres/roles"
)

// tended is what the upkeep did last, so that it costs nothing while nothing changes.
type tended struct {
	declared  string // of the cluster's roles and databases, as applied
	compared  uint64 // the state's index of the declaration that was compared last with what is applied
	audited   time.Duration
	advanced  time.Duration
	granted   time.Duration
	reported  string
	deviation string
	repaired  string

	certificate string      // as Postgres shows it
	sorted      model.Epoch // in which sorting was warned of
	left        string      // slots that a failover left behind
	copied      model.Epoch // in which copySlots looked last, and when
	copiedAt    time.Duration

	repairedAt time.Duration
	unfed      bool // of a standby: it had an upstream, and no receiver
	position   position
	warnings   warnings
	limited    *model.Resources // what its unit was told last
	archive    model.Severity   // of what was told last about the archive; "": it works
}

const (
	auditEvery   = 5 * time.Second
	grantEvery   = time.Minute
	advanceEvery = 10 * time.Second
	repairQuiet  = 30 * time.Second // the same repair is reported again

	vacuumHeld = 10_000_000 // transactions after which a slot that keeps old rows is a problem: three hours of 1,000 a second
)

// Tend does what is not about leadership: configuration, certificates, slots, roles and databases. With a declaration that its
// server refuses, all the others are done.
func (s *localServer) Tend(ctx context.Context, task node.Task) error {
	s.know(task)
	if task.View.Server.Unasked {
		return nil
	}
	refused, err := s.configure(ctx)
	if err != nil {
		return s.complain("instance.configuration", err)
	}
	if err := s.tend(ctx, task, refused == nil); err != nil || refused == nil {
		return err
	}
	return s.complain("instance.configuration", refused)
}

// tend does what needs no other settings; whole says whether the server has all that is declared.
func (s *localServer) tend(ctx context.Context, task node.Task, whole bool) error {
	s.limit(ctx)
	s.turnAway(false)
	now := s.deps.Clock()
	s.noteRepairs()
	s.noteExpelled()
	s.mu.Lock()
	news := s.applied != task.Cluster.Revision || len(s.pending) > 0
	s.mu.Unlock()
	if v := &task.View; news || now-s.tended.audited >= auditEvery {
		s.warn(ctx, v.Server.Primary && v.Leadership.Rule.Acks > 0, now)
	}
	read, err := s.takeOver(ctx, news, whole, now)
	if err != nil {
		return err
	}
	if err := s.notePosition(ctx, task); err != nil {
		return err
	}
	if err := s.makeWay(ctx); err != nil {
		return err
	}
	l := task.View.Leadership
	if primary := task.View.Server; primary.Primary && s.lastCheckpoint() != primary.Timeline {
		// Nobody can be rewound before the checkpoint shows the new timeline.
		if err := s.pg.Checkpoint(ctx); err != nil {
			return err
		}
	}
	if !task.View.Server.Primary {
		s.took(task, read)
		return s.tendStandby(ctx, task, now)
	}
	if l.Primary != s.self.Incarnation || l.Phase != model.Steady {
		return nil
	}
	if !task.View.Server.Open {
		if !l.Serving { // a daemon may have been killed between its first start and this; nobody could join
			return s.ensureReplication(ctx)
		}
		return nil
	}
	s.tendArchive()
	s.compareSorting(l.Epoch)
	if err := s.tendIdle(ctx, task, now); err != nil {
		return err
	}
	// Passwords are decrypted, or asked for, to be compared: not each time when nothing is new. An agent's answer
	// may be older than its state, so once in a while they are compared all the same.
	if changed := s.deps.Changed(s.self.Cluster); news || changed != s.tended.compared || s.tended.audited == now {
		if err := s.declare(ctx, task); err != nil {
			return err
		}
		if now-s.tended.granted >= grantEvery { // somebody may have taken rights from the members' role
			if err := errors.Join(s.keepDatabase(ctx), s.ensureReplication(ctx)); err != nil {
				return err
			}
			s.tended.granted = now
		}
		s.tended.compared = changed
	}
	s.took(task, read)
	return nil
}

// takeOver looks, now and then or when there is news, at what the server has of its files and certificate, and says whether that is all.
func (s *localServer) takeOver(ctx context.Context, news, whole bool, now time.Duration) (read bool, err error) {
	if !news && now-s.tended.audited < auditEvery {
		return whole, nil
	}
	s.tended.audited = now
	if err := s.pg.TurnLogs(); err != nil {
		s.log.Warn("the server's log grows", "error", err)
	}
	if read, err = s.pg.HasRead(ctx); err == nil {
		err = errors.Join(s.audit(ctx), s.takeCertificate(ctx))
	}
	switch {
	case err != nil:
	case !read: // it is about to, or was never told
		err = s.pg.Reload(ctx)
	case whole:
		err = s.settle()
	}
	return read && whole, err
}

func (s *localServer) tendStandby(ctx context.Context, task node.Task, now time.Duration) error {
	if err := s.restore(ctx, task); err != nil {
		return err
	}
	if err := s.pg.EndPause(ctx); err != nil {
		return err
	}
	if task.View.Server.HeldUp(s.electing()) {
		return s.unblock(ctx)
	}
	s.freeSlot(ctx, &task.View, task.Cluster.Port)
	if now-s.tended.advanced >= advanceEvery {
		s.tended.advanced = now
		if err := errors.Join(s.forgetRows(ctx, task), s.advanceSlots(ctx, task)); err != nil {
			return err
		}
	}
	return s.copySlots(ctx, task)
}

// noteRepairs reports what was put right in the files, once until it is something else.
func (s *localServer) noteRepairs() {
	s.mu.Lock()
	repaired := s.repaired
	s.repaired = nil
	s.mu.Unlock()
	for _, what := range repaired {
		if now := s.deps.Clock(); what != s.tended.repaired || now-s.tended.repairedAt > repairQuiet {
			s.tended.repaired, s.tended.repairedAt = what, now
			s.note(model.SeverityWarning, "settings.guarded", "%s", what)
		}
	}
}

// took notes that everything a declaration asks of this server is done, or waits for a restart.
func (s *localServer) took(task node.Task, read bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if read && s.runtimeConfig.Started {
		s.applied = task.Cluster.Revision
	}
}

// electing says whether replay is to wait for no query.
func (s *localServer) electing() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.runtimeConfig.ReplayNow
}

// unblock ends the sessions that hold up replay: during an election nobody may wait for their queries.
// Lowering the delays by reload does not end a conflict that is there already.
func (s *localServer) unblock(ctx context.Context) error {
	ended, err := s.pg.ReplayUnblock(ctx)
	if ended > 0 {
		s.note(model.SeverityWarning, "replay.unblocked", "%d sessions that held up replay were ended", ended)
	}
	return err
}

func (s *localServer) lastCheckpoint() model.Timeline {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.settled.Timeline
}

// audit reports guarded settings that somebody changed, after they were put right, and notes settings that
// wait for a restart, and which slot keeps old rows.
func (s *localServer) audit(ctx context.Context) error {
	pending, err := s.pg.PendingRestart(ctx)
	if err != nil {
		return err
	}
	deviations, err := s.pg.AuditSettings(ctx)
	if err != nil {
		return err
	}
	lower := false
	if len(pending) > 0 {
		if lower, err = s.pg.PendingLower(ctx); err != nil {
			return err
		}
	}
	slot, err := s.pg.HoldsVacuum(ctx, vacuumHeld)
	if err != nil {
		return err
	}
	missorted, err := s.pg.SortedOtherwise(ctx)
	if err != nil {
		return err
	}
	s.mu.Lock()
	s.pending, s.inPlace, s.holds, s.missorted = pending, lower, slot, missorted
	s.mu.Unlock()
	if text := strings.Join(deviations, "; "); text != "" && text != s.tended.deviation {
		s.note(model.SeverityWarning, "settings.guarded", "settings that belong to pgctl were changed and are put right: %s", text)
		s.tended.deviation = text
	} else if text == "" {
		s.tended.deviation = ""
	}
	return nil
}

// declare makes the roles and databases of the declaration.
func (s *localServer) declare(ctx context.Context, task node.Task) error {
	passwords, err := s.deps.Passwords(ctx, s.self.Cluster)
	if err != nil {
		return err
	}
	delete(passwords, config.ReplicationRole)
	spec := task.Cluster.Spec
	declared := fmt.Sprint(spec.Users, spec.Databases, task.View.Leadership.Epoch)
	for _, user := range slices.Sorted(maps.Keys(passwords)) {
		declared += user + ":" + passwords[user] + "\n"
	}
	if declared == s.tended.declared {
		return nil
	}
	conn, err := s.pg.Connect(ctx, "postgres")
	if err != nil {
		return err
	}
	done, err := roles.Apply(ctx, conn, roles.Spec{Users: spec.Users, Passwords: passwords, Databases: spec.Databases})
	if closing := conn.Close(ctx); err == nil {
		err = closing
	}
	for _, what := range done {
		s.note(model.SeverityInfo, "declaration.applied", "%s", what)
	}
	if err != nil {
		return s.complain("declaration.failed", err)
	}
	s.tended.declared = declared
	return nil
}

// ensureReplication makes the role as which members stream, before any member can exist.
func (s *localServer) ensureReplication(ctx context.Context) error {
	passwords, err := s.deps.Passwords(ctx, s.self.Cluster)
	if err != nil {
		return err
	}
	conn, err := s.pg.Connect(ctx, "postgres")
	if err != nil {
		return err
	}
	if _, err = conn.Exec(ctx, "SET synchronous_commit = local"); err == nil {
		_, err = roles.EnsureReplication(ctx, conn, passwords[config.ReplicationRole])
	}
	if closing := conn.Close(ctx); err == nil {
		err = closing
	}
	return err
}

// makeSlots gives every other member its slot and drops those of lives that are gone.
func (s *localServer) makeSlots(ctx context.Context, task node.Task) error {
	var incarnations []model.Incarnation
	for _, m := range task.View.Members {
		if slices.Contains(task.Slots, m.Incarnation.Slot()) {
			incarnations = append(incarnations, m.Incarnation)
		}
	}
	have, err := s.pg.Slots(ctx)
	if err != nil {
		return err
	}
	for incarnation := range have {
		if !slices.Contains(incarnations, incarnation) {
			if err := s.pg.DropSlot(ctx, incarnation); err != nil {
				return err
			}
		}
	}
	return s.pg.EnsureSlots(ctx, incarnations) // there may be room for one only now
}

// setAside stops whatever former lives of this instance still run here, and keeps their folders under
// a name that nobody starts.
func (s *localServer) setAside() error {
	parent := filepath.Dir(s.pg.Dir())
	entries, err := os.ReadDir(parent)
	if os.IsNotExist(err) {
		return nil
	}
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(context.Background(), ha.StopPlanned)
	defer cancel()
	for _, e := range entries {
		incarnation := model.Incarnation(e.Name())
		if incarnation == s.self.Incarnation || !incarnation.Valid() {
			continue
		}
		options := s.pg.Options
		options.Incarnation = incarnation
		former, err := control.New(options)
		if err != nil {
			return err
		}
		if !madeByUs(former) {
			return model.Errorf(model.CodeRefused, "%s stands where %s is to be, and pgctl did not make it", former.Dir(), s.self.Name).
				WithHint("it is left as it is; move it away")
		}
		was, known := readLocal(former.Dir())
		l, _ := s.deps.Leadership(s.self.Cluster) // none yet of a new cluster, and then of no use to a server that runs
		if why := newerThan(was, l); known && why != "" && (was.SystemID == l.SystemID || runsIn(former.Dir())) {
			return model.Errorf(model.CodeRefused, "life %s of %s is here, the store names life %s: %s", incarnation, s.self.Name, s.self.Incarnation, why)
		}
		if _, err := former.Stop(ctx, ha.StopFailover); err != nil {
			return err
		}
		kept := filepath.Join(parent, fmt.Sprintf("%s.diverged-%d", incarnation, was.Promise))
		if err := os.Rename(filepath.Join(parent, e.Name()), kept); err != nil {
			return err
		}
		s.note(model.SeverityWarning, "instance.kept", "a former data directory of %s is kept in %s", s.self.Name, kept)
	}
	return nil
}

// madeByUs says whether pgctl made a life's folder: it has files that are written before and after the data.
func madeByUs(i *control.Instance) bool {
	for _, path := range []string{filepath.Join(i.Dir(), "state.json"), i.Passfile()} {
		if _, err := os.Stat(path); err == nil {
			return true
		}
	}
	return false
}
