package budget

import (
	"slices"
	"sync/atomic"
	"time"
)

// The daemon has ten times the CPU weight of an instance. So if its threads wait for a CPU, PostgreSQL waits longer.

const (
	// overloadShare is the waiting time, summed over the daemon's threads, from which a host is overloaded, as a share of
	// the time that has passed. A few busy processes for each core do not delay a calm daemon nearly as much.
	overloadShare = 0.75
	// overloadLasts is how long a host counts as overloaded after such a sample, since its timeouts end later.
	overloadLasts = 5 * time.Second
	// patience is the factor by which timeouts and intervals grow meanwhile.
	patience = 5

	// SampleInterval is the time between two calls of RecordWaits.
	SampleInterval = time.Second
)

// loadMeter remembers the last sample that showed an overload.
type loadMeter struct {
	delay atomic.Int64
	until atomic.Int64 // clock reading
}

// RecordWaits takes a sample of the scheduling delay: within the last period, the daemon's threads have got a CPU that
// many times, and have waited that long for it in all.
func (b *Budget) RecordWaits(period, waited time.Duration, times int64) {
	if times > 0 && waited.Seconds() >= overloadShare*period.Seconds() {
		b.load.delay.Store(int64(waited) / times)
		b.load.until.Store(int64(b.clock() + overloadLasts))
	}
}

// Delay returns the mean wait for a CPU while the host is overloaded, and otherwise 0. A nil Budget never is.
func (b *Budget) Delay() time.Duration {
	if b == nil || b.clock() >= time.Duration(b.load.until.Load()) {
		return 0
	}
	return time.Duration(b.load.delay.Load())
}

// Overloaded reports whether processes wait so long for a CPU that a timeout says nothing about them.
func (b *Budget) Overloaded() bool { return b.Delay() > 0 }

// Stretch returns a timeout or an interval for the present load. Slow work that was given up would be repeated.
func (b *Budget) Stretch(d time.Duration) time.Duration {
	if b.Overloaded() {
		return patience * d
	}
	return d
}

// Excuse returns the part of d, in which PostgreSQL has not answered, that the present load explains. A timeout that
// counts only the rest lasts as long as one from Stretch.
func (b *Budget) Excuse(d time.Duration) time.Duration {
	if b.Overloaded() {
		return d - d/patience
	}
	return 0
}

// Relax is like Stretch for an interval that a failover waits for. It returns d while the host takes part in one.
func (b *Budget) Relax(d time.Duration) time.Duration {
	if !b.Overloaded() {
		return d
	}

	b.mu.Lock()
	defer b.mu.Unlock()
	if slices.ContainsFunc(b.turns, func(t *Turn) bool { return t.work == Failover }) {
		return d
	}
	return patience * d
}
