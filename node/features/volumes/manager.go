// Package volumes provides the volumes of this host's instances. It creates them for new instances, mounts them when
// the daemon starts, grows them, and removes those that are empty and no longer needed. It also watches the instances
// in plain directories.
//
// No agent waits for it: an instance is not opened until its volumes are mounted, and each instance has its own
// goroutine here, so that a hanging disk affects no other.
package volumes

import (
	"context"
	"errors"
	"log/slog"
	"sync"
	"time"

	"github.com/pgctl/pgctl/internal/clock"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/instance"
	"github.com/pgctl/pgctl/provision/volume"
	"github.com/pgctl/pgctl/raftstore"
)

// Intervals between two checks of an instance. A change in the store causes a check at once.
const (
	fillingInterval  = 250 * time.Millisecond // a volume can grow automatically, and its use is changing
	growableInterval = time.Second
	volumeInterval   = 5 * time.Second
	watchInterval    = 30 * time.Second // the instance has no volume
)

// Manager is the host service that provides volumes.
type Manager struct {
	Host    string
	Pools   map[string]volume.Pool
	Disks   instance.Disks
	Volumes *volume.Store
	Store   *raftstore.Store
	// CaughtUp reports whether Store has applied everything that was committed before the daemon started.
	CaughtUp func() bool
	// DirectorySizes returns the last measured bytes in the data and WAL directories, by instance.
	DirectorySizes func() map[string]map[model.VolumeKind]int64
	RecordEvent    func(model.Event)
	Log            *slog.Logger

	mu     sync.Mutex
	usage  map[string][]model.VolumeUsage // by instance; the values are replaced, never modified
	groups map[string]groupSpace          // by pool

	queryingGroups sync.Mutex
}

// Usage returns the last observed use of a local instance's volumes. It does not block.
func (m *Manager) Usage(instance string) []model.VolumeUsage {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.usage[instance]
}

func (m *Manager) setUsage(instance string, usage []model.VolumeUsage) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.usage == nil {
		m.usage = map[string][]model.VolumeUsage{}
	}
	if m.usage[instance] = usage; usage == nil {
		delete(m.usage, instance)
	}
}

// scheduler runs the checks of all instances from one timer.
type scheduler struct {
	*Manager
	schedules map[string]*schedule // by instance
	sizes     sizeCache
	finished  chan *schedule
	running   sync.WaitGroup
	wakeAt    time.Duration
}

// schedule tells when the next check of an instance is due. worker must not be read while busy is set.
type schedule struct {
	worker  *worker
	busy    bool
	dueAt   time.Duration
	version uint64 // index of the cluster's last change when the last check began
}

// Run works until ctx is done. It mounts volumes without waiting for the store.
func (m *Manager) Run(ctx context.Context) error {
	l := &scheduler{
		Manager: m, schedules: map[string]*schedule{}, sizes: newSizeCache(m.DirectorySizes), finished: make(chan *schedule),
	}
	defer l.running.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	changed := make(chan struct{})
	l.running.Go(func() { m.watchStore(ctx, changed) })
	timer := time.NewTimer(watchInterval)
	defer timer.Stop()
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-changed:
			if err := l.track(); err != nil {
				return err
			}
			l.startAll(ctx)
		case <-timer.C:
			l.startAll(ctx)
		case s := <-l.finished:
			s.busy, s.dueAt = false, alignedAfter(clock.SinceBoot(), s.worker.interval)
			if _, _, assigned := m.assignment(s.worker.name); assigned || s.worker.interval < watchInterval {
				l.startIfDue(ctx, s)
			} else {
				delete(l.schedules, s.worker.name)
				m.setUsage(s.worker.name, nil)
			}
		}
		timer.Reset(l.wakeAt - clock.SinceBoot())
	}
}

func (l *scheduler) startAll(ctx context.Context) {
	l.wakeAt = alignedAfter(clock.SinceBoot(), watchInterval)
	for _, s := range l.schedules {
		if !s.busy {
			l.startIfDue(ctx, s)
		}
	}
}

// startIfDue starts a check if its time has come, or if the cluster has changed and the instance may need a volume.
func (l *scheduler) startIfDue(ctx context.Context, s *schedule) {
	version := uint64(0)
	if l.enforcesSizes() || s.worker.interval < watchInterval {
		state := l.Store.State()
		i, _ := state.Instance(s.worker.name)
		version = state.Changed(raftstore.ClusterTopic(i.Cluster))
	}
	if clock.SinceBoot() < s.dueAt && (version == s.version || version == 0) {
		l.wakeAt = min(l.wakeAt, s.dueAt)
		return
	}
	s.busy, s.version = true, version
	l.running.Go(func() {
		s.worker.check(ctx, l.sizes)
		select {
		case l.finished <- s:
		case <-ctx.Done():
		}
	})
}

func (m *Manager) enforcesSizes() bool {
	for _, pool := range m.Pools {
		if pool.Enforces() {
			return true
		}
	}
	return false
}

// alignedAfter returns the next multiple of interval, so that all checks with one interval share a wakeup.
func alignedAfter(now, interval time.Duration) time.Duration { return (now/interval + 1) * interval }

// watchStore signals changes of this host's instances and their clusters.
func (m *Manager) watchStore(ctx context.Context, changed chan<- struct{}) {
	for ctx.Err() == nil {
		index := m.Store.State().Index()
		select {
		case changed <- struct{}{}:
		case <-ctx.Done():
		}
		// The loop ends with ctx. The pause merges the many changes of a failover.
		_ = clock.Sleep(ctx, fillingInterval)
		_, _ = m.Store.Wait(ctx, index, raftstore.HostTopic(m.Host))
	}
}

// track adds the instances that are assigned to this host or have a volume on it.
func (l *scheduler) track() error {
	names, err := l.Volumes.Names()
	for i := range l.Store.State().InstancesOf(l.Host) {
		names = append(names, i.Name)
	}
	for _, name := range names {
		if name = instance.OfVolume(name); l.schedules[name] == nil {
			l.schedules[name] = &schedule{worker: newWorker(l.Manager, name)}
		}
	}
	return err
}

func (m *Manager) assignment(name string) (model.Instance, model.Cluster, bool) {
	state := m.Store.State()
	i, _ := state.Instance(name)
	cluster, exists := state.Cluster(i.Cluster)
	return i, cluster, exists && i.Host == m.Host
}

// sizeCache lets the checks of one wakeup share a call of Manager.DirectorySizes.
type sizeCache func(instance string) map[model.VolumeKind]int64

func newSizeCache(measure func() map[string]map[model.VolumeKind]int64) sizeCache {
	var mu sync.Mutex
	var sizes map[string]map[model.VolumeKind]int64
	var validUntil time.Duration
	return func(instance string) map[model.VolumeKind]int64 {
		mu.Lock()
		defer mu.Unlock()
		if now := clock.SinceBoot(); now >= validUntil {
			sizes, validUntil = measure(), alignedAfter(now, watchInterval)
		}
		return sizes[instance]
	}
}

// groupSpace is the result of asking LVM about a volume group.
type groupSpace struct {
	total, free int64
	err         error
	validUntil  time.Duration
}

// GroupSpace returns the total and the unallocated bytes of an LVM pool. The result is up to five minutes old, unless
// this host has changed a volume since.
func (m *Manager) GroupSpace(ctx context.Context, pool string) (total, free int64, err error) {
	m.queryingGroups.Lock()
	defer m.queryingGroups.Unlock()
	m.mu.Lock()
	s := m.groups[pool]
	m.mu.Unlock()
	if now := clock.SinceBoot(); now >= s.validUntil {
		ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
		defer cancel()
		s.total, s.free, s.err = volume.GroupSpace(ctx, m.Volumes.Run, "pool_"+pool, m.Pools[pool].VolumeGroup)
		if s.validUntil = now + 5*time.Minute; s.err != nil {
			s.validUntil = now + watchInterval
		}
		m.mu.Lock()
		if m.groups == nil {
			m.groups = map[string]groupSpace{}
		}
		m.groups[pool] = s
		m.mu.Unlock()
	}
	return s.total, s.free, s.err
}

func (m *Manager) forgetGroupSpace() {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.groups = nil
}

// ReadyPools returns the sorted names of the pools that can take new instances, and an error that describes the others.
func (m *Manager) ReadyPools(ctx context.Context) (ready []string, err error) {
	names, err := m.Disks.Ready()
	for _, name := range names {
		var problem error
		if pool := m.Pools[name]; pool.Enforces() {
			if problem = volume.Supported(pool.Type); problem == nil && pool.Type == volume.LVM {
				_, _, problem = m.GroupSpace(ctx, name)
			}
		}
		if problem != nil {
			err = errors.Join(err, model.Errorf(model.CodeUnavailable, "%v", problem).At("pools."+name))
			continue
		}
		ready = append(ready, name)
	}
	return ready, err
}
