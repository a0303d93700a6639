package guard

import (
	"errors"
	"fmt"
	"os"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"github.com/pgctl/pgctl/model"
)

// Instance identifies the processes that the guard kills when a deadline expires.
type Instance struct {
	Name        string
	Cluster     string
	Incarnation model.Incarnation
	Directory   string // data directory
	Postmaster  int    // PID
	Started     uint64 // start time of the postmaster, in clock ticks since boot
}

// Deadlines is the daemon's side of the deadline file. It is safe for concurrent use and never waits for the
// guard. Methods that open the file return model.CodeConflict if another daemon has locked it.
type Deadlines struct {
	path, boot string
	clock      func() time.Duration

	mu      sync.Mutex
	file    *file
	scratch [2]record
}

// NewDeadlines returns a handle for the deadline file at path, which is opened or created on first use. boot
// is the current boot ID, and clock must return CLOCK_BOOTTIME.
func NewDeadlines(path, boot string, clock func() time.Duration) *Deadlines {
	return &Deadlines{path: path, boot: boot, clock: clock}
}

// Close closes the file. Armed deadlines stay in effect. The error is always nil.
func (d *Deadlines) Close() error {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.file != nil {
		d.file.close()
		d.file = nil
	}
	return nil
}

// ensureOpen opens the file, or reopens it if it was replaced. The caller holds mu.
func (d *Deadlines) ensureOpen() error {
	if d.file != nil && !d.file.replaced() {
		return nil
	}
	if d.file != nil {
		d.file.close()
		d.file = nil
	}

	f, err := openFile(d.path, d.boot, daemonLock)
	if errors.Is(err, errLocked) {
		return model.Errorf(model.CodeConflict, "the guard's deadline file %s is locked by another daemon", d.path)
	}
	d.file = f
	return err
}

// Arm makes the guard kill i at until, unless the deadline is extended or disarmed first. It fails with
// model.CodeInvalid if until belongs to another boot, and with model.CodeUnavailable if all slots are armed.
func (d *Deadlines) Arm(i Instance, epoch model.Epoch, until model.Instant) error {
	if until.Boot != d.boot {
		return model.Errorf(model.CodeInvalid,
			"deadline belongs to boot %q, but the current boot is %q", until.Boot, d.boot)
	}

	var stat unix.Stat_t
	if err := unix.Stat(i.Directory, &stat); err != nil {
		return fmt.Errorf("stat %s: %w", i.Directory, err)
	}
	r := record{
		State:    stateArmed,
		Deadline: until.Up,
		Epoch:    uint64(epoch),
		PID:      int32(i.Postmaster),
		Started:  i.Started,
		Device:   stat.Dev,
		Inode:    stat.Ino,
	}

	name := copy(r.Instance[:], i.Name)
	if name < len(i.Name) || !i.Incarnation.Valid() {
		return model.Errorf(model.CodeInvalid,
			"cannot guard %q: name too long or invalid incarnation %q", i.Name, i.Incarnation)
	}
	copy(r.Cluster[:], i.Cluster)
	copy(r.Cgroup[:len(r.Cgroup)-1], cgroupOf(i.Postmaster, i.Name))
	copy(r.Directory[:], i.Directory[max(0, len(i.Directory)-len(r.Directory)):])

	d.mu.Lock()
	defer d.mu.Unlock()
	return d.put(i.Incarnation, r)
}

// put writes r to the incarnation's slot, allocating one if necessary. The caller holds mu.
func (d *Deadlines) put(incarnation model.Incarnation, r record) error {
	if err := d.ensureOpen(); err != nil {
		return err
	}

	copy(r.Incarnation[:], incarnation)
	copy(r.Boot[:], d.boot)
	slot, _, found := d.find(incarnation)
	if !found {
		slot = d.freeSlot()
		if slot < 0 {
			return model.Errorf(model.CodeUnavailable, "the guard supports at most %d instances", slotCount)
		}
	}

	d.write(slot, r)
	d.file.announceArming()
	return nil
}

// write replaces the older record of a slot.
func (d *Deadlines) write(slot int, r record) {
	newest, state := d.file.newest(slot, &d.scratch)
	which := 0
	if state == slotValid {
		r.Sequence = newest.Sequence
		if newest == &d.scratch[0] {
			which = 1
		}
	}

	r.Sequence++
	r.encode(d.file.record(slot, which))
}

// find returns an incarnation's slot and its record, which is valid until the next read.
func (d *Deadlines) find(incarnation model.Incarnation) (slot int, r *record, found bool) {
	for slot = range slotCount {
		r, state := d.file.newest(slot, &d.scratch)
		if state == slotValid && string(r.Incarnation[:]) == string(incarnation) {
			return slot, r, true
		}
	}
	return 0, nil, false
}

// freeSlot returns an unused slot, else the disarmed slot with the lowest sequence number, else a corrupt
// one. It returns -1 if all slots are armed.
func (d *Deadlines) freeSlot() int {
	best := -1
	oldest := ^uint64(0)
	for slot := range slotCount {
		switch r, state := d.file.newest(slot, &d.scratch); {
		case state == slotEmpty:
			return slot
		case state == slotTorn && best < 0:
			best = slot
		case state == slotValid && r.State == stateDisarmed && r.Sequence < oldest:
			best = slot
			oldest = r.Sequence
		}
	}
	return best
}

// Extend postpones the deadline of an armed incarnation. It does nothing if the incarnation is not armed, or
// if until has passed or is not later than the current deadline. It fails only if the file cannot be opened, and the
// earlier deadline then stays in effect.
func (d *Deadlines) Extend(incarnation model.Incarnation, epoch model.Epoch, until model.Instant) error {
	d.mu.Lock()
	defer d.mu.Unlock()

	if until.Boot != d.boot || until.Up <= d.clock() || (d.file == nil && !exists(d.path)) {
		return nil // keep an expired deadline: the kill count to be reported is tied to it
	}
	if err := d.ensureOpen(); err != nil {
		return err
	}

	slot, r, found := d.find(incarnation)
	if !found || r.State != stateArmed || !r.fromBoot(d.boot) || until.Up <= r.Deadline {
		return nil
	}

	next := *r
	next.Deadline = until.Up
	next.Epoch = uint64(epoch)
	d.write(slot, next)
	return nil
}

func exists(path string) bool {
	_, err := os.Stat(path)
	return err == nil
}

// Disarm removes an incarnation's deadline. It writes a record even if the file has none, because the guard
// may still hold a deadline from a file that was replaced. It returns model.CodeUnavailable if it needs a slot for that
// and all are armed. After any error the deadline stays in effect.
func (d *Deadlines) Disarm(incarnation model.Incarnation) error {
	d.mu.Lock()
	defer d.mu.Unlock()

	if d.file == nil && !exists(d.path) {
		return nil
	}
	if err := d.ensureOpen(); err != nil {
		return err
	}

	if _, r, found := d.find(incarnation); found && r.State == stateDisarmed {
		return nil
	}
	return d.put(incarnation, record{State: stateDisarmed})
}

// Slot is the entry of one incarnation in the deadline file.
type Slot struct {
	Armed      bool
	Deadline   model.Instant
	Postmaster int
	Started    uint64
	Killed     int // processes that the guard killed when Deadline expired
}

// Lookup returns an incarnation's entry, or the zero Slot if there is none or the file cannot be opened.
func (d *Deadlines) Lookup(incarnation model.Incarnation) Slot {
	d.mu.Lock()
	defer d.mu.Unlock()
	if (d.file == nil && !exists(d.path)) || d.ensureOpen() != nil {
		return Slot{}
	}

	slot, r, found := d.find(incarnation)
	if !found || !r.fromBoot(d.boot) {
		return Slot{}
	}
	return Slot{
		Armed:      r.State == stateArmed,
		Deadline:   model.Instant{Boot: d.boot, Up: r.Deadline},
		Postmaster: int(r.PID),
		Started:    r.Started,
		Killed:     d.file.killCount(slot, r.Deadline),
	}
}

// CheckAlive returns an error unless the guard has checked the deadlines within HeartbeatTimeout.
func (d *Deadlines) CheckAlive() error {
	d.mu.Lock()
	defer d.mu.Unlock()
	if err := d.ensureOpen(); err != nil {
		return err
	}

	at, _ := d.file.lastHeartbeat()
	switch age := d.clock() - at; {
	case at == 0:
		return model.Errorf(model.CodeUnavailable, "no guard has run since boot").
			WithHint("systemctl restart pgctl-guard")
	case age > HeartbeatTimeout:
		return model.Errorf(model.CodeUnavailable, "no heartbeat from the guard for %s", age.Round(PollInterval)).
			WithHint("systemctl status pgctl-guard")
	}
	return nil
}

// Watchdog returns the state of the watchdog device at the guard's last heartbeat.
func (d *Deadlines) Watchdog() WatchdogState {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.ensureOpen() != nil {
		return WatchdogOff
	}
	_, state := d.file.lastHeartbeat()
	return state
}
