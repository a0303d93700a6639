// Package guard is the dead-man switch of a host: a small process of its own that kills an instance of a
// lease cluster when its lease is over, whatever state the daemon is in. The daemon moves deadlines in a
// shared file (Deadlines); the guard (Guard) reads them. Everything it needs to know is in that file, so
// it can be restarted and upgraded without touching Postgres. It never acts on anything but a deadline of
// this boot that was read whole.
package guard

import (
	"context"
	"errors"
	"runtime/debug"
	"time"

	"golang.org/x/sys/unix"
)

const (
	// PollInterval is how often the guard looks at the deadlines: an instance is killed at most that much after
	// its lease.
	PollInterval = 100 * time.Millisecond
	// HeartbeatTimeout is how old the guard's last sign of life may be for an instance to count as guarded.
	HeartbeatTimeout = time.Second
	// rescanInterval is how often a directory is searched once nothing was found in it any more: as long as the
	// deadline is not taken back, nobody may work there.
	rescanInterval = time.Second
)

// Options say what a guard watches.
type Options struct {
	Path     string // of the shared file
	Boot     string // id of this boot of the host
	Watchdog *Watchdog
	Log      func(line []byte) // one line for people, without its end; called without allocating
}

// Guard watches the deadlines of one host. Its fields are allocated once: its loop allocates nothing, so
// that it works on when memory is short.
type Guard struct {
	options   Options
	file      *file
	slots     [slotCount]slotWatch
	orphans   [slotCount]slotWatch // armed in a file that was replaced before they were disarmed
	scratch   [2]record
	killer    *killer
	clock     unix.Timespec
	line      [512]byte
	reopenAt  time.Duration // when to try again to open the file
	stuck     bool          // processes survive SIGKILL: the watchdog is not fed any more
	lastError string        // the last error
}

// slotWatch is what the guard knows about one slot.
type slotWatch struct {
	record
	known       bool
	tornReads   int           // looks in a row that found nothing whole
	done        bool          // nothing of the instance was found at the last search
	nextScan    time.Duration // of the next search
	firstKillAt time.Duration // the first search that found something
	killed      int
}

// New opens what the guard needs beside the file. Only one guard of a host works on a file; Run says so.
func New(o Options) (*Guard, error) {
	k, err := newKiller()
	if err != nil {
		return nil, err
	}
	return &Guard{options: o, killer: k}, nil
}

// Run watches until ctx ends. It returns an error only when another guard has the file already.
func (g *Guard) Run(ctx context.Context) error {
	defer g.close()
	g.prefault()
	ticker := time.NewTicker(PollInterval)
	defer ticker.Stop()
	for {
		if err := g.poll(); err != nil {
			return err
		}
		select {
		case <-ctx.Done():
			return nil
		case <-ticker.C:
		}
	}
}

// poll is one look. A file that is cut short under our eyes faults; it is opened again then.
func (g *Guard) poll() (err error) {
	defer debug.SetPanicOnFault(debug.SetPanicOnFault(true))
	defer func() {
		if fault := recover(); fault != nil {
			g.dropFile("the shared file cannot be read")
		}
	}()
	now := g.now()
	if g.file == nil && now >= g.reopenAt {
		if err := g.open(); errors.Is(err, errLocked) {
			return err
		}
	}
	if g.file != nil && g.file.replaced() {
		g.dropFile("the shared file was replaced")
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

// open maps the file; a file of another boot, or a damaged one, is made anew. Errors other than errLocked
// are said once, and it is tried again.
func (g *Guard) open() error {
	g.reopenAt = g.now() + time.Second
	f, err := openFile(g.options.Path, g.options.Boot, guardLock)
	if err == nil {
		g.file, g.lastError = f, ""
		g.log("watches", nil, 0)
		return nil
	}
	if g.lastError != err.Error() {
		g.lastError = err.Error()
		g.options.Log([]byte("nothing is guarded: " + g.lastError))
	}
	return err
}

// dropFile unmaps the file. What was armed in it stays armed until its life is found again.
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

// checkDeadlines reads every slot, acts on deadlines that have passed, and says that it is alive.
func (g *Guard) checkDeadlines(now time.Duration) {
	g.stuck = false
	if g.file != nil {
		for i := range g.slots {
			g.readSlot(i)
			g.enforce(&g.slots[i], i, now)
		}
		g.file.heartbeat(now, g.options.Watchdog.state())
	}
	for i := range g.orphans {
		w := &g.orphans[i]
		if g.enforce(w, -1, now); w.done {
			*w = slotWatch{}
		}
	}
}

// readSlot takes over what is in a slot. Without anything whole in it the last that was whole holds.
func (g *Guard) readSlot(i int) {
	w := &g.slots[i]
	r, state := g.file.newest(i, &g.scratch)
	switch {
	case state == slotTorn:
		if w.tornReads++; w.tornReads == 20 { // two seconds: it is not being written
			g.log("a slot of the shared file is damaged; it counts as it was read last", &w.record, 0)
		}
	case state == slotEmpty:
		*w = slotWatch{}
	case !w.known || w.Sequence != r.Sequence || w.Incarnation != r.Incarnation:
		unchanged := w.known && w.Incarnation == r.Incarnation && w.State == r.State && w.Deadline == r.Deadline
		if !unchanged {
			*w = slotWatch{}
		}
		w.record, w.known = *r, true
		g.removeOrphan(r)
	default:
		w.tornReads = 0
	}
}

// removeOrphan drops what a former file said of a life.
func (g *Guard) removeOrphan(r *record) {
	for i := range g.orphans {
		if g.orphans[i].known && g.orphans[i].Incarnation == r.Incarnation {
			g.orphans[i] = slotWatch{}
		}
	}
}

// enforce kills when a deadline has passed. Slots of other boots and disarmed ones are left alone.
func (g *Guard) enforce(w *slotWatch, slot int, now time.Duration) {
	if !w.known || w.State != stateArmed || !w.fromBoot(g.options.Boot) || now < w.Deadline || w.done && now < w.nextScan {
		return
	}
	killed, found := g.killer.killInstance(&w.record)
	w.nextScan, w.done = now+rescanInterval, found == 0
	if w.killed == 0 && killed > 0 {
		w.firstKillAt = now
		g.log("kills, its lease is over:", &w.record, killed)
	}
	if found > 0 && now-w.firstKillAt > stuckAfter {
		g.stuck = true
		g.log("processes survive SIGKILL:", &w.record, found)
	}
	w.killed += killed
	if slot >= 0 && w.killed > 0 {
		g.file.recordKill(slot, w.Deadline, w.killed)
	}
}

// stuckAfter is when a process that survives SIGKILL is a case for the watchdog.
const stuckAfter = 2 * time.Second

// armed says whether any deadline of this boot is watched.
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

// log writes a line without allocating.
func (g *Guard) log(message string, r *record, n int) {
	b := append(g.line[:0], message...)
	if r != nil {
		b = append(append(b, ' '), r.instance()...)
		b = append(append(append(b, " (life "...), r.Incarnation[:]...), ')')
		b = append(appendNumber(append(b, ", processes: "...), uint64(n)), "; "...)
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
