// Package reserve holds bytes and inodes of a file system in files, and releases them when it is full. Files keep their
// space whatever else fills the disk. Package disk decides on the amounts.
//
// Half of the reserve goes to running instances. The rest is kept for starts, so that nothing that keeps writing can
// take it.
package reserve

import (
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pgctl/pgctl/model/disk"
	"github.com/pgctl/pgctl/system/userfs"
)

const (
	// fastestWrite is the rate, in bytes per second, for which Status.Again is soon enough.
	fastestWrite = 500 << 20
	// A disk is measured at most every minInterval, and less often if many instances act on the result.
	minInterval         = 50 * time.Millisecond
	intervalPerInstance = 10 * time.Millisecond
	// settleTime lets whatever is filling a disk fail first. It would otherwise take the reserve too.
	settleTime      = 100 * time.Millisecond
	drainingTime    = 10 * time.Second // see Status.Draining
	recountInterval = time.Minute      // an operator may have removed the files
	maxGrowth       = 128              // pieces per call of Maintain
)

// Disks lets the instances of a host share reserves. The zero value is ready, and it is safe for concurrent use.
type Disks struct {
	mu    sync.Mutex
	byDir map[string]*Disk
}

// Join returns the disk whose reserve is in dir, and counts one more instance on it until leave is called. dir need not
// exist yet. A nil receiver shares nothing.
func (all *Disks) Join(dir string, thinClone bool) (d *Disk, leave func()) {
	if all == nil {
		all = &Disks{}
	}
	all.mu.Lock()
	defer all.mu.Unlock()
	if all.byDir == nil {
		all.byDir = map[string]*Disk{}
	}
	if all.byDir[dir] == nil {
		all.byDir[dir] = &Disk{dir: dir}
	}

	d = all.byDir[dir]
	d.count(1, thinClone)
	return d, sync.OnceFunc(func() {
		all.mu.Lock()
		defer all.mu.Unlock()
		if d.count(-1, thinClone) == 0 {
			delete(all.byDir, dir)
		}
	})
}

// Status is the result of Maintain.
type Status struct {
	Budget disk.Budget
	Level  disk.Level
	// Draining is true if a full disk has recently lost more space than its writers needed to finish.
	Draining bool
	// Exhausted is true if running instances have used up their share of the reserve.
	Exhausted bool
	Again     time.Duration // when to look again at the latest
}

// Disk is a file system with a reserve. It is safe for concurrent use.
type Disk struct {
	dir string

	instances, clones atomic.Int64
	held              atomic.Int64 // pieces

	mu         sync.Mutex // held during I/O
	status     Status
	mark       disk.Budget   // since which the disk has lost little
	fellAt     time.Duration // when it last lost more
	validUntil time.Duration // of status
	recountAt  time.Duration
	growAt     time.Duration // after a failure
}

func (d *Disk) count(n int64, thinClone bool) (instances int64) {
	if thinClone {
		d.clones.Add(n)
	}
	return d.instances.Add(n)
}

func (d *Disk) wanted(b disk.Budget) int64 { return b.Reserve(int(d.instances.Load())) }

// Measure returns the current budget, which has no size if the disk is missing. It does not wait for other methods.
func (d *Disk) Measure() disk.Budget {
	space, _ := userfs.Own.Space(d.dir) // the health check reports a missing disk
	b := space.Budget()
	b.Owed = max(d.wanted(b)-d.held.Load(), 0)
	b.Clones = d.clones.Load() > 0
	return b
}

// Maintain measures the disk, and completes or releases the reserve. now is a monotonic time. The status is valid even
// with an error, which means that the reserve stays incomplete for a minute. It blocks while the disk hangs.
func (d *Disk) Maintain(now time.Duration) (Status, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if now < d.validUntil {
		return d.status, nil
	}
	// RemoveUnused cannot know of an instance that has joined and has no directory yet.
	removed := d.held.Load() > 0 && !userfs.Own.Exists(filepath.Join(d.dir, Name))
	if removed || now >= d.recountAt {
		d.growAt = 0
		d.recountAt = now + recountInterval
		d.pieces()
	}

	b := d.Measure()
	d.trackLoss(b, now)
	d.status = d.judge(b, now)
	d.validUntil = now + minInterval/2

	switch {
	case !b.HasRoomForSegments(2) && now-d.fellAt >= settleTime:
		d.shrink(d.wanted(b) / 2)
	case b.Owed > 0 && d.status.Level < disk.Full && now >= d.growAt:
		if err := d.grow(min(b.Owed, maxGrowth)); err != nil {
			d.growAt = now + recountInterval
			return d.status, err
		}
	case d.status.Level > disk.Ample: // instances may have left
		d.shrink(d.wanted(b))
	}
	return d.status, nil
}

// trackLoss updates fellAt. It ignores the little that logs and probes take.
func (d *Disk) trackLoss(b disk.Budget, now time.Duration) {
	const fewInodes = 8
	b = b.Released(-b.Owed)
	if b.Free < d.mark.Free-disk.Piece || (b.LacksInodes() && b.FreeInodes < d.mark.FreeInodes-fewInodes) {
		d.fellAt = now
		d.mark = b
	}
	d.mark.Free = max(d.mark.Free, b.Free)
	d.mark.FreeInodes = max(d.mark.FreeInodes, b.FreeInodes)
}

func (d *Disk) judge(b disk.Budget, now time.Duration) Status {
	segments := int64(1)
	if d.status.Exhausted {
		segments = 2
	}
	share := max(d.held.Load()-d.wanted(b)/2, 0)

	s := Status{
		Budget:    b,
		Level:     b.LevelAfter(d.status.Level),
		Draining:  b.Overdrawn() && now-d.fellAt < drainingTime,
		Exhausted: !b.Released(share).HasRoomForSegments(segments),
		Again:     max(minInterval, time.Duration(d.instances.Load())*intervalPerInstance),
	}
	if b.Size == 0 {
		s.Again = recountInterval
	} else if !b.LacksInodes() {
		s.Again = max(s.Again, time.Duration((b.Available()-b.Floor())/(fastestWrite/1000))*time.Millisecond)
	}
	return s
}

// MakeRoom releases what a process needs to start now. Only a primary gets the last quarter, since a standby would
// spend it on the WAL of a primary that has room.
func (d *Disk) MakeRoom(primary bool) {
	segments := int64(1)
	if primary {
		segments = 3 // the end of recovery, a new timeline and a shutdown each begin one
	}
	b := d.Measure()
	if b.HasRoomForSegments(segments) {
		return
	}

	d.mu.Lock()
	defer d.mu.Unlock()
	d.validUntil = 0
	held := int64(len(d.pieces()))
	b = d.Measure()

	keep := min(held, d.wanted(b)/2)
	switch {
	case b.Released(held - keep).HasRoomForSegments(segments):
		d.shrink(keep)
	case primary:
		d.shrink(0)
	default:
		d.shrink(d.wanted(b) / 4)
	}
}
