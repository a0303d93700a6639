// Package monitor implements pgview: once a second it samples the host and every process of the local PostgreSQL
// instances, keeps a history of the samples, and serves both through the REST API.
//
// The sampler shares no lock, connection or goroutine with the failover code. Its loop reads only /proc; SQL and disk
// access run in tasks that the loop does not wait for beyond a deadline.
//
// The cost follows the activity. For a process that has not run, a sample takes one system call. SQL asks only about
// processes that have run, and the history records only what has changed. An idle instance causes about one query a
// minute and almost no writes.
package monitor

import (
	"context"
	"log/slog"
	"slices"
	"sync/atomic"
	"time"

	"github.com/prometheus/procfs"
	"github.com/prometheus/procfs/blockdevice"

	"github.com/pgctl/pgctl/api/pgview"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/postgres/control"
)

// Interval is the time between two samples.
const Interval = time.Second

const (
	// taskWait is how long a sample waits for SQL and file systems. Later results go into the next sample.
	taskWait = 400 * time.Millisecond
	// stopWait is how long the sampler waits for its tasks when it stops. One that hangs on a disk is abandoned, so
	// that it cannot keep the daemon from restarting.
	stopWait = 500 * time.Millisecond

	minSizeInterval       = 15 * time.Second
	unwatchedSizeInterval = time.Minute // the least
	maxSizeInterval       = 5 * time.Minute
	idleSizeInterval      = time.Hour
)

// A Target is an instance to sample.
type Target struct {
	Name, Cluster string
	// Team owns the history. If a cluster is recreated for another team, the old history is not shown.
	Team      string
	ClusterID model.ClusterID
	// Incarnation changes with the data directory.
	Incarnation model.Incarnation
	Stopped     bool // it is meant to be
}

// isSame reports whether t and other have the same data and history.
func (t Target) isSame(other Target) bool {
	t.Stopped = other.Stopped
	return t == other
}

// Options configures a [Sampler].
type Options struct {
	Host string
	// Targets returns the instances on this host. It is called for every sample, and must not modify earlier results.
	Targets func() []Target
	// Locate returns a handle for the current incarnation of a local instance. It must be safe for concurrent use, like
	// MemberName.
	Locate func(instance string) (*control.Handle, error)
	// MemberName returns the name of the instance that replicates under an application_name, or else that name.
	MemberName func(cluster, applicationName string) string
	// Overloaded reports whether the host is too busy to measure the sizes of directories. It may be nil.
	Overloaded func() bool

	HistoryDir  string
	LoadDir     string        // of the load history, which has limits of its own; "" disables it
	HistoryAge  time.Duration // 0 disables both histories
	HistorySize int64         // bytes, for all instances together
	Log         *slog.Logger
}

// Sampler samples the instances of one host. Its methods are safe for concurrent use.
type Sampler struct {
	options Options
	procDir string
	latest  atomic.Pointer[moment]

	loginsChanged chan struct{}
}

// A moment is one sample of the host and all instances. It is immutable.
type moment struct {
	time           int64 // Unix ms
	host           hostRecord
	instances      map[string]instanceMoment
	historyProblem string
}

type instanceMoment struct {
	*snapshot
	Target
	stream      string
	significant uint64
	totals      Totals
	watchedAt   *atomic.Int64
	load        pgview.CurrentLoad
	use         useMeter
	logins      Logins
	blockers    model.Blockers
}

// New returns a sampler, which does nothing until Run is called.
func New(options Options) *Sampler {
	return &Sampler{options: options, procDir: procfs.DefaultMountPoint, loginsChanged: make(chan struct{}, 1)}
}

// Run samples until ctx is canceled. It fails only at the start, if /proc is not mounted. Later problems appear in the
// samples.
func (s *Sampler) Run(ctx context.Context) error {
	l, err := s.newLoop()
	if err != nil {
		return err
	}
	defer l.stop()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()

	ticker := time.NewTicker(Interval)
	defer ticker.Stop()
	for {
		l.sample(ctx, time.Now())
		select {
		case <-ctx.Done():
			return nil
		case <-ticker.C:
		}
	}
}

// loop is the state of one call of Run.
type loop struct {
	*Sampler
	proc        *procReader
	devices     blockdevice.FS
	host        *hostSampler
	fileSystems fileSystems
	targets     []Target
	instances   map[string]*instance
	retired     []*instance // no longer sampled, but their queries have not ended
	sampledAt   time.Time

	sizing task[func()] // the result stores the sizes

	recorder       *recorder // belongs to recording while that is running
	recording      task[error]
	historyProblem string

	minutes      []*minute     // not yet saved
	loadRecorder *loadRecorder // belongs to loadSaving while that is running
	loadSaving   task[error]
	loadSavedAt  time.Time
	loadFailed   bool
}

func (s *Sampler) newLoop() (*loop, error) {
	fs, err := procfs.NewFS(s.procDir)
	if err != nil {
		return nil, err
	}
	devices, err := blockdevice.NewFS(s.procDir, s.procDir) // sysfs is not used and may be missing
	return &loop{
		Sampler:      s,
		proc:         newProcReader(s.procDir),
		devices:      devices,
		host:         newHostSampler(fs, s.options.Host),
		fileSystems:  fileSystems{},
		recorder:     &recorder{dir: s.options.HistoryDir, age: s.options.HistoryAge, size: s.options.HistorySize},
		loadRecorder: &loadRecorder{dir: s.options.LoadDir},
	}, err
}

func (l *loop) sample(ctx context.Context, now time.Time) {
	interval := now.Sub(l.sampledAt)
	if interval < Interval/2 { // the ticker catches up after a stall; rates over so short a time would be noise
		return
	}
	l.sampledAt = now
	l.updateTargets()

	m := &moment{instances: make(map[string]instanceMoment, len(l.instances))}
	m.host.Usage = l.host.sample()
	for _, i := range l.instances {
		i.scan(ctx, now, interval)
		for _, d := range i.header.Directories {
			l.fileSystems.use(d)
		}
	}

	wait, cancel := context.WithTimeout(ctx, taskWait)
	defer cancel()
	m.host.FileSystems = l.fileSystems.sample(l.devices, now, interval, wait.Done())
	l.measureSizes(ctx, now)
	for _, i := range l.instances {
		if i.query.started.Equal(now) {
			if result, ok := i.query.finish(wait.Done()); ok {
				i.merge(result, now)
			}
		}
	}
	if ctx.Err() != nil { // the queries were interrupted
		return
	}

	m.time = now.UnixMilli()
	loginsChanged := false
	for name, i := range l.instances {
		i.publish(now)
		i.blockers.update(i.latest, now)
		if i.publishLogins() {
			loginsChanged = true
		}
		i.use.add(i.totals.CPU, now)
		if complete := i.load.count(i, now, &m.host); complete != nil {
			l.minutes = append(l.minutes, complete)
		}
		m.instances[name] = instanceMoment{
			snapshot:    i.latest,
			Target:      i.Target,
			stream:      i.stream,
			significant: i.significant,
			totals:      i.totals,
			watchedAt:   &i.watchedAt,
			load:        i.load.recent,
			use:         i.use,
			logins:      i.logins,
			blockers:    i.blockers.found,
		}
	}

	l.record(m, now)
	l.recordLoad(now)
	l.latest.Store(m)
	if loginsChanged {
		l.signalLogins()
	}
}

func (l *loop) updateTargets() {
	if targets := l.options.Targets(); !slices.Equal(targets, l.targets) {
		old := l.instances
		l.targets = targets
		l.instances = make(map[string]*instance, len(targets))
		for _, target := range targets {
			if i := old[target.Name]; i != nil && i.isSame(target) {
				i.Target = target
				l.instances[target.Name] = i
				delete(old, target.Name)
				continue
			}
			l.instances[target.Name] = &instance{Target: target, stream: streamName(target), proc: l.proc, session: &session{
				locate:     func() (*control.Handle, error) { return l.options.Locate(target.Name) },
				memberName: func(name string) string { return l.options.MemberName(target.Cluster, name) },
			}}
		}
		for _, i := range old {
			l.retire(i)
		}
	}

	retired := l.retired
	l.retired = nil
	for _, i := range retired {
		_, _ = i.query.poll()
		if i.query.running() {
			l.retired = append(l.retired, i)
		} else {
			i.session.close()
		}
	}
}

func (l *loop) retire(i *instance) {
	i.forgetAll()
	for _, m := range []*minute{i.load.ended, i.load.current} {
		if m != nil {
			l.minutes = append(l.minutes, m)
		}
	}
	l.retired = append(l.retired, i)
}

// measureSizes measures the directories of the instance that has waited longest, one instance at a time.
func (l *loop) measureSizes(ctx context.Context, now time.Time) {
	if store, ok := l.sizing.poll(); ok {
		store()
	}

	var next *instance
	for _, i := range l.instances {
		age := now.Sub(i.sizedAt)
		interval := sizeIntervalAfter(i.sizingTook)
		if !i.isWatched(now) {
			interval = max(interval, unwatchedSizeInterval)
		}
		due := age > idleSizeInterval || (age > interval && i.activeAt.After(i.sizedAt))
		if due && i.header.Directories[0].Path != "" && (next == nil || i.sizedAt.Before(next.sizedAt)) {
			next = i
		}
	}
	if next == nil || l.sizing.running() || (l.options.Overloaded != nil && l.options.Overloaded()) {
		return
	}

	next.sizedAt = now
	directories := next.header.Directories
	l.sizing.start(now, func() func() {
		for n, d := range directories {
			if d.Path != "" {
				directories[n].Size, _ = d.files.Usage(ctx, d.Path, "pg_wal") // 0 stands for unknown
			}
		}
		took := time.Since(now)

		return func() {
			next.sizingTook = took
			for n, d := range directories {
				if current := &next.header.Directories[n]; current.Path == d.Path {
					current.Size = d.Size
				}
			}
		}
	})
}

// sizeIntervalAfter keeps the size of an active instance as current as a thousandth of the time allows.
func sizeIntervalAfter(took time.Duration) time.Duration {
	return min(max(1000*took, minSizeInterval), maxSizeInterval)
}

// record starts to save m, unless the previous moment is still being saved.
func (l *loop) record(m *moment, now time.Time) {
	if l.options.HistoryAge == 0 {
		m.historyProblem = "the history is disabled on this host"
		return
	}

	if err, ok := l.recording.poll(); ok {
		if err != nil && l.historyProblem == "" {
			l.options.Log.Warn("failed to save the pgview history; will retry", "error", err)
		}
		l.historyProblem = ""
		if err != nil {
			l.historyProblem = "samples are not being saved: " + err.Error()
		}
	}
	m.historyProblem = l.historyProblem

	if !l.recording.running() {
		l.recording.start(now, func() error { return l.recorder.save(m) })
	} else if now.Sub(l.recording.started) > maxSampleAge {
		m.historyProblem = "samples are not being saved: the disk does not respond"
	}
}

// stop waits briefly for the tasks, whose context must have been canceled, and closes the sessions.
func (l *loop) stop() {
	l.latest.Store(nil)
	wait, cancel := context.WithTimeout(context.Background(), stopWait)
	defer cancel()

	for _, i := range l.instances {
		l.retire(i)
	}
	for _, i := range l.retired {
		_, _ = i.query.finish(wait.Done())
		if !i.query.running() {
			i.session.close()
		}
	}

	_, _ = l.sizing.finish(wait.Done())
	_, _ = l.recording.finish(wait.Done())
	_, _ = l.loadSaving.finish(wait.Done())
	l.recordLoad(time.Now()) // the minutes that were under way
	_, _ = l.loadSaving.finish(wait.Done())
}
