package daemon

import (
	"context"
	"errors"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"time"

	"github.com/pgctl/pgctl/internal/clock"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/ha"
	"github.com/pgctl/pgctl/node/instance"
	"github.com/pgctl/pgctl/postgres/control"
	"github.com/pgctl/pgctl/provision/config"
)

// agentDiskInterval is the time between two test writes of a daemon that has no Raft log.
const agentDiskInterval = 5 * ha.CheckInterval

// errDiskFailed ends a run of the daemon, whose open files would keep the file system from being mounted again.
var errDiskFailed = errors.New("the disk of the daemon has failed")

// diskTest runs a test of a directory in the background, one at a time. Nothing waits for that goroutine, since a
// write to a stalled disk cannot be interrupted.
type diskTest struct {
	dir  string
	test func() error // fails if the disk has failed

	result chan error // of the test in progress, or nil
	waits  int        // for it so far; unlike a duration, this leaves out a pause of the host
}

// fault returns the result of a new test or of the one in progress. It waits until that counts as stalled, and from
// then on for ha.CheckInterval.
func (t *diskTest) fault(ctx context.Context) model.DiskFault {
	if t.result == nil {
		result := make(chan error, 1)
		go func() { result <- t.test() }()
		t.result = result
		t.waits = 0
	}

	for {
		select {
		case <-ctx.Done():
			return model.DiskFault{}
		case err := <-t.result:
			t.result = nil
			if err == nil {
				return model.DiskFault{}
			}
			return model.DiskFault{State: model.DiskFailed, Path: t.dir, Error: err.Error()}
		case <-time.After(ha.CheckInterval):
		}

		t.waits++
		if time.Duration(t.waits)*ha.CheckInterval >= ha.DiskStallTimeout {
			return model.DiskFault{State: model.DiskStalled, Path: t.dir}
		}
	}
}

// testWrite writes in the directories that a daemon has locked before, and returns control.DiskFailure if that fails
// twice in a row. Any other may be a mount point without its disk. probes may be nil.
func testWrite(probes *control.DiskProbes, dirs ...string) error {
	for _, dir := range dirs {
		if _, err := os.Stat(filepath.Join(dir, "lock")); errors.Is(err, fs.ErrNotExist) {
			continue
		}
		if control.DiskFailure(probes.Write(dir)) == nil {
			continue
		}
		if err := control.DiskFailure(probes.Write(dir)); err != nil {
			return err
		}
	}
	return nil
}

// newStartupTest returns the test that the disk must pass before the daemon uses it.
func newStartupTest(cfg config.Daemon, log *slog.Logger) *diskTest {
	return &diskTest{dir: cfg.DataDir, test: func() error {
		if err := testWrite(nil, cfg.DataDir, cfg.RaftDir()); err != nil {
			return err
		}
		return instance.CheckMounted(cfg, log)
	}}
}

// watchDisk tests the daemon's disk until ctx is done, or until it fails with errDiskFailed. The tests coincide with
// the health checks of the instances, so that they share one write.
func (d *daemon) watchDisk(ctx context.Context) error {
	interval := agentDiskInterval
	dirs := []string{d.config.DataDir}
	if d.config.Cluster.Server {
		interval = ha.CheckInterval
		dirs = append(dirs, d.config.RaftDir()) // it may have a disk of its own
	}
	write := func() error { return testWrite(d.diskProbes, dirs...) }
	disk := diskTest{dir: d.config.DataDir, test: func() error { return d.store.TimeWrite(write) }}

	for clock.Sleep(ctx, interval-clock.SinceBoot()%interval) == nil {
		fault := disk.fault(ctx)
		if fault.State == model.DiskStalled {
			d.log.Warn("the disk has stalled", "reason", fault.Reason())
			d.node.SetDiskFault(fault)
			d.events.record(diskEvent(d.config.Name, fault))
		}
		for fault.State == model.DiskStalled {
			fault = disk.fault(ctx)
		}

		if fault.State == model.DiskFailed {
			d.store.Abort(errDiskFailed) // Raft must not wait for the services to end
			return errDiskFailed
		}
		d.node.SetDiskFault(fault)
	}
	return nil
}

// diskEvent returns the event disk.stalled or disk.failed.
func diskEvent(host string, fault model.DiskFault) model.Event {
	return model.Event{
		Severity: model.SeverityWarning,
		Host:     host,
		Kind:     "disk." + string(fault.State),
		Message:  fault.Describe(host) + ": " + fault.Reason(),
	}
}
