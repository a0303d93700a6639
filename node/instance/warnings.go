package instance

import (
	"context"
	"fmt"
	"math"
	"time"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node"
	"github.com/pgctl/pgctl/postgres/control"
	"github.com/pgctl/pgctl/raftstore"
)

// riskMonitor warns of conditions that only an operator can fix: a disk that is filling up, and commits that bypass
// synchronous replication.
type riskMonitor struct {
	env
	pass     *reconcilePass
	onVolume bool // the data is on a volume, which grows instead of being freed up

	disk              diskForecast
	growing           bool // the volume will grow automatically
	cancellations     control.CanceledWaitCounter
	unreportedCancels int
	nextCancelReport  time.Duration
}

// Reconcile runs the checks in an audit pass. Nothing depends on them, so one that fails waits for the next audit.
func (m *riskMonitor) Reconcile(_ context.Context, task node.Task) error {
	if m.pass.audit {
		c := &task.Cluster
		m.growing = m.onVolume && model.SizeBytes(c.Spec.AutoGrow.Maximum) > c.VolumeBytes(model.DataVolume)
		m.check(m.pass.auditedAt)
	}
	return nil
}

func (m *riskMonitor) check(now time.Duration) {
	if free, err := m.pg.FreeSpace(); err == nil {
		remedy := "free up space on " + m.self.Host
		if m.onVolume {
			remedy = "raise spec.volume.size"
		}
		if fullIn, warn := m.disk.update(free, now); warn && m.growing {
			m.disk.warned = false
		} else if warn {
			m.eventf(model.SeverityWarning, model.EventDiskFilling,
				"the disk of %s has %s free and will be full in %s at the current rate; "+
					"%s, but never delete WAL files manually",
				m.self.Name, model.FormatBytes(int64(free)), formatForecast(fullIn), remedy)
		}
	}

	if n, err := m.cancellations.Count(m.pg); err == nil {
		m.unreportedCancels += n
	}
	if m.unreportedCancels > 0 && now >= m.nextCancelReport {
		m.eventf(model.SeverityWarning, model.EventCommitsCancelled,
			"commits cancelled while waiting for synchronous standbys: %d; "+
				"they succeeded with a warning, and a failover at that time may have lost them", m.unreportedCancels)
		m.unreportedCancels = 0
		m.nextCancelReport = now + time.Minute
	}
}

const (
	forecastTimeConstant = 10 * time.Minute // smooths over WAL recycling and temporary files
	forecastWarningTime  = time.Hour        // warn this long before the disk is full
)

// diskForecast predicts when a disk will be full from an exponentially weighted moving average of its fill rate.
type diskForecast struct {
	sampledAt time.Duration // 0 before the first sample
	free      uint64        // bytes
	rate      float64       // bytes per second
	warned    bool
}

// update adds a sample. It returns the forecast and true when that first drops below forecastWarningTime.
func (f *diskForecast) update(free uint64, now time.Duration) (fullIn time.Duration, warn bool) {
	if elapsed := (now - f.sampledAt).Seconds(); f.sampledAt > 0 && elapsed > 0 {
		weight := 1 - math.Exp(-elapsed/forecastTimeConstant.Seconds())
		f.rate += weight * ((float64(f.free)-float64(free))/elapsed - f.rate)
	}
	f.sampledAt = now
	f.free = free

	fullWithin := func(d time.Duration) bool { return f.rate*d.Seconds() > float64(free) }
	if f.warned || !fullWithin(forecastWarningTime) {
		f.warned = f.warned && fullWithin(3*forecastWarningTime) // hysteresis
		return 0, false
	}
	f.warned = true
	return time.Duration(float64(free) / f.rate * float64(time.Second)), true
}

// checksumMonitor records the instance as damaged when PostgreSQL has met an invalid page, which starts a repair.
type checksumMonitor struct {
	env
	apply func(context.Context, raftstore.Command) error

	due      time.Duration
	reported time.Time // the last failure that was recorded
}

// Reconcile looks at the statistics now and then. After a failure it tries again the next time.
func (m *checksumMonitor) Reconcile(ctx context.Context, task node.Task) error {
	const interval = 15 * time.Second
	self := task.View.Self
	if m.now() < m.due || self.Damaged() {
		return nil
	}

	m.due = m.now() + interval
	last, err := m.pg.LastChecksumFailure(ctx)
	if err != nil || last.Unix() == 0 || !last.After(m.reported) || !last.After(self.LastScrub().Finished) {
		return nil //nolint:nilerr // nothing else depends on it
	}

	size, _ := m.pg.DataSize(ctx) // the damage may be in a catalog
	record := raftstore.RecordScrub{
		Instance:    self.Name,
		Incarnation: self.Incarnation,
		NoRoom:      !m.pg.HasRoomForCopy(size),
		Damage:      "PostgreSQL has read a page with an invalid checksum at " + last.UTC().Format(time.RFC3339),
	}
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	if m.apply(ctx, record) == nil {
		m.reported = last
	}
	return nil
}

// formatForecast formats the time until a disk is full. It is too uncertain for seconds.
func formatForecast(d time.Duration) string {
	if d < 2*time.Minute {
		return "a minute or two"
	}
	return fmt.Sprintf("%d minutes", d/time.Minute)
}
