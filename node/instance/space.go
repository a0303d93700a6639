package instance

import (
	"context"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pgctl/pgctl/internal/backoff"
	"github.com/pgctl/pgctl/internal/clock"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/model/disk"
	"github.com/pgctl/pgctl/node"
	"github.com/pgctl/pgctl/node/ha"
	"github.com/pgctl/pgctl/node/service"
	"github.com/pgctl/pgctl/postgres/config"
	"github.com/pgctl/pgctl/postgres/control"
	"github.com/pgctl/pgctl/system/reserve"
)

// strikesToBar is how often the sessions of a role are terminated for writing to a full disk before it may be barred.
const strikesToBar = 3

// spaceKeeper applies the budgets of an instance's disks; see docs/guides/disk-space.md. It has goroutines of its own,
// because a disk can fill between two reconciliations, and because it must also work while PostgreSQL is down. They
// sleep while there is room, and are restarted after a panic.
type spaceKeeper struct {
	env
	config   *configurator
	activity *activityTracker
	trimmer  *walTrimmer

	disks       []*reserve.Disk // that of the data, and then that of the WAL if it has its own
	leaves      []func()
	wakeGuard   chan struct{}
	wakeTrimmer chan struct{}
	task        atomic.Pointer[node.Task] // the latest; nil before the first
	cancel      context.CancelFunc
	stopped     chan struct{}

	// Only guard uses these.
	announced  bool           // disk.full was the last event
	strikes    map[string]int // by role, since then
	scansEnded bool           // since then
	quietFrom  model.LSN      // no known writer accounts for the WAL after it; 0 unless the disk is draining

	mu      sync.Mutex // never held during I/O
	current spaceState
}

// spaceState is what a spaceKeeper knows and wants.
type spaceState struct {
	worst, wal reserve.Status // of the fuller disk, and of the one with the WAL
	shortage   string         // see model.InstanceDetails.DiskShortage
	wanted     config.Shortage
	loaded     config.Shortage // by the running PostgreSQL

	sizes, loadedSizes diskSizes
}

// start begins to keep the reserves. The caller must call stop.
func (k *spaceKeeper) start(all *reserve.Disks, thinClone bool) {
	dirs := []string{filepath.Join(k.pg.Data, "instances")}
	if k.pg.WALRoot != "" {
		dirs = append(dirs, filepath.Join(k.pg.WALRoot, "wal"))
	}
	for _, dir := range dirs {
		d, leave := all.Join(dir, thinClone)
		k.disks = append(k.disks, d)
		k.leaves = append(k.leaves, leave)
	}

	ctx, cancel := context.WithCancel(context.Background())
	k.cancel = cancel
	k.stopped = make(chan struct{})
	k.wakeGuard = make(chan struct{}, 1)
	k.wakeTrimmer = make(chan struct{}, 1)
	k.strikes = map[string]int{}
	recordEvents := k.queueEvents()

	go func() {
		defer close(k.stopped)
		_ = service.Run(ctx, k.log, // it fails only for a critical service
			service.Service{Name: "space-guard", Run: service.Loop(k.runGuard)},
			service.Service{Name: "wal-trimmer", Run: service.Loop(k.runTrimmer)},
			service.Service{Name: "space-events", Run: service.Loop(recordEvents)},
		)
	}()
}

// queueEvents keeps k from waiting for the store, whose disks may be full too. The result records k's events until ctx
// is done.
func (k *spaceKeeper) queueEvents() (run func(ctx context.Context)) {
	queue := make(chan model.Event, 8)
	record := k.recordEvent
	k.recordEvent = func(e model.Event) {
		select {
		case queue <- e:
		default:
			k.log.Warn("failed to record event", "kind", e.Kind, "message", e.Message)
		}
	}

	return func(ctx context.Context) {
		for {
			select {
			case e := <-queue:
				record(e)
			case <-ctx.Done():
				return
			}
		}
	}
}

// stop waits for the goroutines, unless a disk blocks them.
func (k *spaceKeeper) stop() {
	k.cancel()
	select {
	case <-k.stopped:
	case <-time.After(cancelGracePeriod):
	}
	for _, leave := range k.leaves {
		leave()
	}
}

func wakeUp(c chan<- struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}

func (k *spaceKeeper) state() spaceState {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.current
}

func (k *spaceKeeper) update(change func(*spaceState)) {
	k.mu.Lock()
	defer k.mu.Unlock()
	change(&k.current)
}

// notice tells k of the latest task. The trimmer also acts for other members, so it runs whenever there is new WAL.
func (k *spaceKeeper) notice(task node.Task) {
	k.task.Store(&task)
	if !task.Idle && task.Action == "" {
		wakeUp(k.wakeTrimmer)
	}
}

// runGuard calls guard after each health check, and more often if a disk could be full before the next one.
func (k *spaceKeeper) runGuard(ctx context.Context) {
	for ctx.Err() == nil {
		var due <-chan time.Time
		if again := k.guard(ctx); again < ha.CheckInterval {
			due = time.After(again)
		}
		select {
		case <-due:
		case <-k.wakeGuard:
		case <-ctx.Done():
		}
	}
}

// runTrimmer is apart from runGuard, because a checkpoint can take minutes.
func (k *spaceKeeper) runTrimmer(ctx context.Context) {
	for failures := 0; ; {
		select {
		case <-k.wakeTrimmer:
		case <-ctx.Done():
			return
		}

		pause := trimInterval
		if err := k.trimmer.trim(ctx, k.task.Load(), k.state()); err != nil && ctx.Err() == nil {
			failures++
			pause = backoff.Delay(failures, trimInterval, slotInterval)
			k.log.Warn("failed to release WAL; will retry", "error", err)
		} else {
			failures = 0
		}
		_ = clock.Sleep(ctx, pause) // the select notices the end
	}
}

// guard brings PostgreSQL in line with the level of its disks, and returns when that is due again.
func (k *spaceKeeper) guard(ctx context.Context) (again time.Duration) {
	s, again := k.measure()
	if s.worst.Level > disk.Ample {
		wakeUp(k.wakeTrimmer)
	}

	task := k.task.Load()
	seen := k.activity.latest()
	if task == nil || seen.State != control.Running { // a start renders the configuration itself
		return again
	}

	ctx, cancel := context.WithTimeout(ctx, ha.HangTimeout)
	defer cancel()
	if s.worst.Draining && !seen.InRecovery {
		k.stopWriters(ctx, s.worst.Budget)
	}
	if s.wal.Draining && !seen.InRecovery {
		k.stopScans(ctx, s.wal.Budget)
	} else {
		k.quietFrom = 0
	}

	// This fails until the reserve is released. The reconciliation reports a failure that lasts.
	isOutdated := !s.wanted.Equal(s.loaded) || s.sizes != s.loadedSizes
	if isOutdated && k.config.update(ctx, nil) == nil {
		k.update(func(next *spaceState) {
			next.loaded = s.wanted
			next.loadedSizes = s.sizes
		})
		if task.Notify != nil {
			task.Notify()
		}
	}

	k.announce(s, !seen.InRecovery)
	return again
}

// measure maintains the reserves, and derives the configuration that the disks call for.
func (k *spaceKeeper) measure() (_ spaceState, again time.Duration) {
	var worst, data, wal reserve.Status
	var shortage string
	var draining, exhausted bool
	again = ha.CheckInterval
	for n, d := range k.disks {
		status, err := d.Maintain(k.now())
		if err != nil {
			k.log.Warn("failed to reserve disk space; will retry", "error", err)
		}
		if status.Level >= worst.Level {
			worst = status
			shortage = describeShortage(status, n > 0)
		}

		if n == 0 {
			data = status
		}
		wal = status
		draining = draining || status.Draining
		exhausted = exhausted || status.Exhausted
		again = min(again, status.Again)
	}
	worst.Draining = draining
	worst.Exhausted = exhausted

	k.update(func(s *spaceState) {
		s.worst = worst
		s.wal = wal
		s.sizes.data = s.sizes.data.grownTo(data.Budget.Size)
		s.sizes.wal = s.sizes.wal.grownTo(wal.Budget.Size)
		s.shortage = shortage
		s.wanted.NoRecycling = wal.Level >= disk.Short
		s.wanted.RefuseWrites = worst.Level == disk.Full
		s.wanted.KeepUnarchived = k.trimmer.keepsUnarchived.Load()
		if !s.wanted.RefuseWrites {
			s.wanted.BarredRoles = nil
		}
	})
	return k.state(), again
}

func describeShortage(s reserve.Status, walDisk bool) string {
	if s.Level < disk.Full {
		return ""
	}

	name := "the data disk"
	if walDisk {
		name = "the WAL disk"
	}
	if s.Budget.LacksInodes() {
		return name + " is out of inodes"
	}
	return name + " is out of space"
}

// stopWriters terminates the transactions that began before writes were refused, or that override the refusal. A role
// that keeps coming back is barred just before PostgreSQL would stop for everybody.
func (k *spaceKeeper) stopWriters(ctx context.Context, b disk.Budget) {
	roles, _ := k.pg.TerminateWriters(ctx) // it is repeated in a moment
	if len(roles) == 0 {
		return
	}

	k.quietFrom = 0
	if len(k.strikes) == 0 {
		k.eventf(model.SeverityWarning, model.EventDiskWriters,
			"terminating sessions that still write to the full disk of %s", k.self.Name)
	}

	lowWithoutReserve := b.Owed > 0 && !b.HasRoomForSegments(3)
	nearlyExhausted := !b.HasRoomForSegments(1) || lowWithoutReserve
	slices.Sort(roles)
	for _, role := range slices.Compact(roles) {
		k.strikes[role]++
		barred := k.state().wanted.BarredRoles
		if nearlyExhausted && k.strikes[role] >= strikesToBar && config.CanBar(role) && !slices.Contains(barred, role) {
			k.update(func(s *spaceState) { s.wanted.BarredRoles = append(slices.Clone(barred), role) })
			k.eventf(model.SeverityError, model.EventDiskBarred,
				"role %q keeps writing to the full disk of %s, and cannot log in until there is room", role, k.self.Name)
		}
	}
}

// stopScans terminates running statements once the WAL has grown by a quarter of the free space without any writer.
// The first read of new rows sets their hint bits, which logs each page, and PostgreSQL crashes if the WAL does not
// fit. It does not tell which running statement has written WAL.
func (k *spaceKeeper) stopScans(ctx context.Context, b disk.Budget) {
	end, err := k.pg.InsertLSN(ctx)
	if err != nil {
		return // it is repeated in a moment
	}
	if k.quietFrom == 0 {
		k.quietFrom = end
	}
	if end < k.quietFrom+model.LSN(max(b.Free/4, disk.Piece)) {
		return
	}

	count, err := k.pg.TerminateScans(ctx)
	if err != nil {
		return
	}
	k.quietFrom = end
	if count > 0 && !k.scansEnded {
		k.scansEnded = true
		k.eventf(model.SeverityWarning, model.EventDiskWriters,
			"terminating running queries on %s: reads or vacuum write WAL to its full disk", k.self.Name)
	}
}

// announce records an event when a disk has become full, and when it has room again.
func (k *spaceKeeper) announce(s spaceState, primary bool) {
	if k.announced == s.wanted.RefuseWrites {
		return
	}

	k.announced = s.wanted.RefuseWrites
	switch {
	case !k.announced:
		clear(k.strikes)
		k.scansEnded = false
		k.eventf(model.SeverityInfo, model.EventDiskFreed, "the disk of %s has room again", k.self.Name)
	case primary:
		k.eventf(model.SeverityError, model.EventDiskFull, "%s refuses writes: %s", k.self.Name, s.shortage)
	default:
		k.eventf(model.SeverityWarning, model.EventDiskFull, "%s may soon stop replicating: %s", k.self.Name, s.shortage)
	}
}

// makeRoom releases what a start, a promotion, a change of the sync rule or a clean shutdown needs of the reserves. It
// waits for nothing unless a disk is full.
func (k *spaceKeeper) makeRoom(primary bool) {
	if !k.isFullNow() {
		return
	}
	for _, d := range k.disks {
		d.MakeRoom(primary)
	}
	k.measure()
	wakeUp(k.wakeGuard)
}

func (k *spaceKeeper) isFullNow() bool {
	return slices.ContainsFunc(k.disks, func(d *reserve.Disk) bool { return d.Measure().Level() == disk.Full })
}

// describe adds the state of the disks to obs. The first report of a crash must already say if one is full.
func (k *spaceKeeper) describe(obs *node.Observation) {
	s := k.state()
	obs.DiskLevel = s.worst.Level
	obs.Details.DiskShortage = s.shortage

	refusesWrites := obs.State == ha.Running && s.loaded.RefuseWrites
	crashedWhileFull := obs.Crashed && k.isFullNow()
	if refusesWrites || crashedWhileFull {
		obs.DiskLevel = disk.Full
	}
	if obs.Primary && s.wal.Level == disk.Full {
		obs.ArchiveBacklog = k.trimmer.archiver.hasBacklog(s.wal.Budget.Floor())
	}
}

// MakeRoomForDaemon releases part of the reserve if the disk of data_dir has filled up while no daemon was running.
func (d Disks) MakeRoomForDaemon() {
	own, leave := new(reserve.Disks).Join(filepath.Join(d.defaultRoot, "instances"), false)
	defer leave()
	own.MakeRoom(false)
}
