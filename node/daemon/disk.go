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
	"github.com/pgctl/pgctl/node/service"
	"github.com/pgctl/pgctl/postgres/control"
	"github.com/pgctl/pgctl/provision/config"
	"github.com/pgctl/pgctl/provision/host"
)

// agentDiskInterval is the time between two test writes of a daemon that has no Raft log.
const agentDiskInterval = 5 * ha.CheckInterval

// errDiskFailed ends a run of the daemon, whose open files would keep the file system from being mounted again.
var errDiskFailed = errors.New("the disk of the daemon has failed")

// diskTest runs a test of a directory in the background, one at a time. Nothing waits for that goroutine, since a
// write to a stalled disk cannot be interrupted.
type diskTest struct {
	dir  string
	raft bool         // see model.DiskFault.Raft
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
			return model.DiskFault{Raft: t.raft}
		case err := <-t.result:
			t.result = nil
			if err == nil {
				return model.DiskFault{Raft: t.raft}
			}
			return model.DiskFault{State: model.DiskFailed, Path: t.dir, Raft: t.raft, Error: err.Error()}
		case <-time.After(ha.CheckInterval):
		}

		t.waits++
		if time.Duration(t.waits)*ha.CheckInterval >= ha.DiskStallTimeout {
			return model.DiskFault{State: model.DiskStalled, Path: t.dir, Raft: t.raft}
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

// startupTest is what the disks must pass before the daemon uses them.
type startupTest struct{ data, raft diskTest }

func newStartupTest(cfg config.Daemon, log *slog.Logger) *startupTest {
	test := func(dir string, checkMounted func(config.Daemon, *slog.Logger) error) func() error {
		return func() error {
			if err := testWrite(nil, dir); err != nil {
				return err
			}
			return checkMounted(cfg, log)
		}
	}
	return &startupTest{
		data: diskTest{dir: cfg.DataDir, test: test(cfg.DataDir, instance.CheckMounted)},
		raft: diskTest{dir: cfg.RaftDir(), raft: true, test: test(cfg.RaftDir(), instance.CheckRaftMounted)},
	}
}

// fault is like diskTest.fault. A dead mount point cannot be recognized as one, so the Raft log counts as having a disk
// of its own if it fails the test that data_dir has passed.
func (t *startupTest) fault(ctx context.Context) model.DiskFault {
	if fault := t.data.fault(ctx); fault.State != "" {
		return fault
	}
	return t.raft.fault(ctx)
}

// diskServices returns a service for each disk of the daemon, so that none waits for another. Only writes to the disk
// of the Raft log are timed by the store, which otherwise would resign although it works.
func (d *daemon) diskServices() []service.Service {
	data := d.config.DataDir
	raft := d.config.RaftDir()
	write := func(dirs ...string) func() error {
		return func() error { return testWrite(d.diskProbes, dirs...) }
	}
	timedWrite := func(dirs ...string) func() error {
		return func() error { return d.store.TimeWrite(write(dirs...)) }
	}
	watch := func(name string, interval time.Duration, disk diskTest) service.Service {
		run := func(ctx context.Context) error { return d.watchDisk(ctx, &disk, interval) }
		return service.Service{Name: name, Critical: true, Run: run}
	}

	switch {
	case !d.config.Cluster.Server:
		return []service.Service{watch("disk", agentDiskInterval, diskTest{dir: data, test: write(data)})}
	case !host.IsMountPoint(raft):
		return []service.Service{watch("disk", ha.CheckInterval, diskTest{dir: data, test: timedWrite(data, raft)})}
	}
	return []service.Service{
		watch("disk", ha.CheckInterval, diskTest{dir: data, test: write(data)}),
		watch("raft-disk", ha.CheckInterval, diskTest{dir: raft, raft: true, test: timedWrite(raft)}),
	}
}

// watchDisk tests a disk until ctx is done, or until it fails with errDiskFailed. The tests coincide with the health
// checks of the instances, so that they share one write.
func (d *daemon) watchDisk(ctx context.Context, disk *diskTest, interval time.Duration) error {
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
func diskEvent(name string, fault model.DiskFault) model.Event {
	kind := model.EventDiskFailed
	if fault.State == model.DiskStalled {
		kind = model.EventDiskStalled
	}
	return model.Event{
		Severity: model.SeverityWarning,
		Host:     name,
		Kind:     kind,
		Message:  fault.Describe(name) + ": " + fault.Reason(),
	}
}
