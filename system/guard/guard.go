// Package guard fences a primary whose lease has expired, even if the daemon is dead or hung.
//
// The daemon writes lease deadlines to a memory-mapped file through [Deadlines]. A separate process runs
// [Guard], which polls the file and kills an instance when its deadline expires. The file holds all the
// state, so the guard can be restarted or upgraded without affecting PostgreSQL. It enforces only deadlines
// from the current boot that have a valid checksum.
package guard

import (
	"context"
	"errors"
	"runtime/debug"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"
)

const (
	// PollInterval is the time between checks of the deadlines, and thus the longest delay before a kill.
	PollInterval = 100 * time.Millisecond
	// idleInterval replaces PollInterval while no deadline is armed. Arming one wakes the guard.
	idleInterval = 600 * time.Millisecond
	// HeartbeatTimeout is the age of the guard's last heartbeat beyond which instances count as unguarded.
	HeartbeatTimeout = 1500 * time.Millisecond
	// rescanInterval is the time between process scans after an instance is gone. PostgreSQL must not run in
	// its data directory until the expired deadline is disarmed.
	rescanInterval = time.Second
)

// Options configures a Guard.
type Options struct {
	Path     string            // deadline file
	Boot     string            // current boot ID
	Watchdog *Watchdog         // optional
	Log      func(line []byte) // receives a line without newline; must not allocate or retain it
}

// Guard enforces the deadlines of one host. Its loop does not allocate, so it keeps working when memory is
// exhausted.
type Guard struct {
	options   Options
	file      *file
	slots     [slotCount]slotWatch
	orphans   [slotCount]slotWatch // deadlines that were still armed when their file was replaced
	scratch   [2]record
	killer    *killer
	clock     unix.Timespec
	line      [512]byte
	reopenAt  time.Duration // earliest time of the next attempt to open the file
	stuck     bool          // processes survive SIGKILL, so the watchdog is left to expire
	armCount  uint32        // the file's, read before the last check of the deadlines
	lastError string        // suppresses repeated log lines
}

// slotWatch is the guard's state for one slot.
type slotWatch struct {
	record
	known       bool
	tornReads   int  // consecutive polls without a valid record
	done        bool // the last scan found no process
	nextScan    time.Duration
	firstKillAt time.Duration
	killed      int
}

// New returns a Guard. The deadline file is not opened until Run. It fails only if /proc cannot be opened.
func New(o Options) (*Guard, error) {
	k, err := newKiller()
	if err != nil {
		return nil, err
	}
	return &Guard{options: o, killer: k}, nil
}

// Run enforces deadlines until ctx is done. It returns an error only if another guard has locked the file.
func (g *Guard) Run(ctx context.Context) error {
	defer g.close()
	g.prefault()

	timer := time.NewTimer(PollInterval)
	defer timer.Stop()
	for ctx.Err() == nil {
		if err := g.poll(); err != nil {
			return err
		}

		if g.idle() && g.file.awaitArming(g.armCount, idleInterval) {
			continue
		}
		timer.Reset(PollInterval)
		select {
		case <-ctx.Done():
		case <-timer.C:
		}
	}
	return nil
}

// idle reports whether the last poll found nothing that could require a kill.
func (g *Guard) idle() bool {
	for i := range g.slots {
		if w := &g.slots[i]; (w.known && w.State == stateArmed) || w.tornReads > 0 || g.orphans[i].known {
			return false
		}
	}
	return g.file != nil
}

// poll runs one iteration. It recovers from the SIGBUS that a truncated file causes; a later poll reopens the
// file.
func (g *Guard) poll() (err error) {
	defer debug.SetPanicOnFault(debug.SetPanicOnFault(true))
	defer func() {
		if fault := recover(); fault != nil {
			g.dropFile("cannot read the deadline file; reopening it")
		}
	}()

	now := g.now()
	if g.file == nil && now >= g.reopenAt {
		if err := g.open(); errors.Is(err, errLocked) {
			return err
		}
	}
	if g.file != nil && g.file.replaced() {
		g.dropFile("the deadline file was replaced; reopening it")
	}

	g.checkDeadlines(now)
	if !g.stuck {
		g.options.Watchdog.feed(now, g.armed())
	}
	return nil
}

func (g *Guard) now() time.Duration {
	_ = unix.ClockGettime(unix.CLOCK_BOOTTIME, &g.clock) // cannot fail with this clock
	return time.Duration(g.clock.Nano())
}

// open opens the deadline file and logs an error unless it repeats the previous one.
func (g *Guard) open() error {
	g.reopenAt = g.now() + time.Second
	f, err := openFile(g.options.Path, g.options.Boot, guardLock)
	if err == nil {
		g.file = f
		g.lastError = ""
		g.log("watching lease deadlines", nil, 0)
		return nil
	}

	if g.lastError != err.Error() {
		g.lastError = err.Error()
		g.options.Log([]byte("cannot open the deadline file: " + g.lastError))
	}
	return err
}

// dropFile unmaps the file. Its armed deadlines stay in effect until a new file mentions their incarnations.
func (g *Guard) dropFile(reason string) {
	g.log(reason, nil, 0)
	if g.file != nil {
		g.file.close()
		g.file = nil
	}

	for i := range g.slots {
		if w := &g.slots[i]; w.known && w.State == stateArmed {
			g.addOrphan(w)
		}
		g.slots[i] = slotWatch{}
	}
}

func (g *Guard) addOrphan(w *slotWatch) {
	for i := range g.orphans {
		if !g.orphans[i].known {
			g.orphans[i] = *w
			return
		}
	}
}

// checkDeadlines reads all slots, enforces expired deadlines and writes a heartbeat.
func (g *Guard) checkDeadlines(now time.Duration) {
	g.stuck = false
	if g.file != nil {
		g.armCount = atomic.LoadUint32(g.file.armCount())
		for i := range g.slots {
			g.readSlot(i)
			g.enforce(&g.slots[i], i, now)
		}
		g.file.heartbeat(now, g.options.Watchdog.state())
	}

	for i := range g.orphans {
		w := &g.orphans[i]
		g.enforce(w, -1, now)
		if w.done {
			*w = slotWatch{}
		}
	}
}

// readSlot updates the state of slot i. If the slot has no valid record, the last valid one stays in effect.
func (g *Guard) readSlot(i int) {
	w := &g.slots[i]
	r, state := g.file.newest(i, &g.scratch)
	switch {
	case state == slotTorn:
		w.tornReads++
		if w.tornReads == 20 { // two seconds, too long for a write in progress
			g.log("corrupt slot in the deadline file; keeping its last valid deadline:", &w.record, 0)
		}
	case state == slotEmpty:
		*w = slotWatch{}
	case !w.known || w.Sequence != r.Sequence || w.Incarnation != r.Incarnation:
		unchanged := w.known && w.Incarnation == r.Incarnation && w.State == r.State && w.Deadline == r.Deadline
		if !unchanged {
			*w = slotWatch{}
		}
		w.record = *r
		w.known = true
		g.removeOrphan(r)
	default:
		w.tornReads = 0
	}
}

// removeOrphan drops the deadline that r supersedes from a previous file.
func (g *Guard) removeOrphan(r *record) {
	for i := range g.orphans {
		if g.orphans[i].known && g.orphans[i].Incarnation == r.Incarnation {
			g.orphans[i] = slotWatch{}
		}
	}
}

// enforce kills the instance if its deadline is armed, belongs to this boot and has expired. The slot of an
// orphan is -1.
func (g *Guard) enforce(w *slotWatch, slot int, now time.Duration) {
	expired := w.known && w.State == stateArmed && w.fromBoot(g.options.Boot) && now >= w.Deadline
	if !expired || (w.done && now < w.nextScan) {
		return
	}

	killed, found := g.killer.killInstance(&w.record)
	w.nextScan = now + rescanInterval
	w.done = found == 0

	if w.killed == 0 && killed > 0 {
		w.firstKillAt = now
		g.log("lease expired; killed", &w.record, killed)
	}
	if found > 0 && now-w.firstKillAt > stuckAfter {
		g.stuck = true
		g.log("processes still running after SIGKILL:", &w.record, found)
	}

	w.killed += killed
	if slot >= 0 && w.killed > 0 {
		g.file.recordKill(slot, w.Deadline, w.killed)
	}
}

// stuckAfter is how long processes may survive SIGKILL before the guard lets the watchdog reset the host.
const stuckAfter = 2 * time.Second

// armed reports whether any deadline still needs enforcing.
func (g *Guard) armed() bool {
	for i := range g.slots {
		if g.active(&g.slots[i]) || g.active(&g.orphans[i]) {
			return true
		}
	}
	return false
}

func (g *Guard) active(w *slotWatch) bool {
	return w.known && w.State == stateArmed && !w.done && w.fromBoot(g.options.Boot)
}

// log writes a line without allocating. If r is not nil, it appends the instance and the process count n.
func (g *Guard) log(message string, r *record, n int) {
	b := append(g.line[:0], message...)
	if r != nil {
		b = append(b, ' ')
		b = append(b, r.instance()...)
		b = append(b, " (incarnation "...)
		b = append(b, r.Incarnation[:]...)
		b = append(b, "), processes: "...)
		b = appendNumber(b, uint64(n))
		b = append(b, "; "...)
		b = append(b, r.directory()...)
	}
	g.options.Log(b[:min(len(b), len(g.line))])
}

func (g *Guard) close() {
	if g.file != nil {
		g.file.close()
	}
	g.killer.close()
	g.options.Watchdog.release()
}
