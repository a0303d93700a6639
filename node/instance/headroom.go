package instance

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/pgctl/pgctl/internal/clock"
	"github.com/pgctl/pgctl/internal/panics"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/monitor/load"
	"github.com/pgctl/pgctl/node"
	"github.com/pgctl/pgctl/node/ha"
	"github.com/pgctl/pgctl/postgres/control"
	"github.com/pgctl/pgctl/postgres/roles"
	"github.com/pgctl/pgctl/system/process"
)

const (
	// headroomInterval is the least time between two measurements. They begin only with an observation.
	headroomInterval = 800 * time.Millisecond
	// recentMeasurements is how many must find a free connection before new clients count as served again.
	recentMeasurements = 5
	// headroomRetryDelay is added after one that has failed.
	headroomRetryDelay = 2 * time.Second
	// oomKillShown is how long an instance still reports an OOM kill once it is open again.
	oomKillShown = 30 * time.Second
	// shortageEventInterval is the least time between two events of one kind.
	shortageEventInterval = time.Minute
)

// headroomMonitor finds the model.Shortages of an instance. Observations drive it instead of reconciliations, which
// are rare without writes, whereas clients use up connections without writing.
type headroomMonitor struct {
	env
	cluster  *clusterCache
	config   *configurator
	activity *activityTracker
	runner   *backgroundRunner // calls Reconcile
	first    sync.Once         // observation

	// Used only by Reconcile.
	announced   map[model.EventKind]bool // its condition has lasted since it was recorded
	announcedAt map[model.EventKind]time.Duration

	mu         sync.Mutex
	recent     []model.Shortages // as measured, oldest first
	shortages  model.Shortages   // as reported
	usage      usage             // at the last observation of a running PostgreSQL
	lowest     int               // see control.Headroom.LowestLimit
	due        bool
	measuredAt time.Duration
	memoryAt   time.Duration // of the last look at the memory alone
	// oomKills is the host's count at the last two measurements. A process takes a while to die, so the later count may
	// already include a kill that has yet to end PostgreSQL.
	oomKills   [2]int64
	exitKnown  bool          // the current exit of PostgreSQL has been examined
	oomExit    bool          // and was due to an OOM kill
	closedAt   time.Duration // of the last observation that did not find it open
	detachedAt time.Duration // when a standby last had no upstream
	events     sync.WaitGroup
}

// usage changes whenever clients may have come close to a limit on connections.
type usage struct {
	postmaster int
	primary    bool
	sessions   int
}

// ownSessions bounds the sessions of pgctl, which count toward the limits too.
const ownSessions = 5

func (m *headroomMonitor) usageOf(seen *control.Observation) usage {
	u := usage{postmaster: seen.PID, primary: !seen.InRecovery}
	if 2*(seen.Sessions+ownSessions) >= m.lowest {
		u.sessions = seen.Sessions
	}
	return u
}

func newHeadroomMonitor(c *components, activity *activityTracker) *headroomMonitor {
	kills := process.OOMKills()
	m := &headroomMonitor{
		env:         c.env,
		cluster:     c.cluster,
		config:      c.config,
		activity:    activity,
		announced:   map[model.EventKind]bool{},
		announcedAt: map[model.EventKind]time.Duration{},
		oomKills:    [2]int64{kills, kills},
	}
	m.runner = newBackgroundRunner(c.env, []BackgroundReconciler{{
		Name:     "headroom",
		Needs:    []ha.Need{needAlways},
		Interval: headroomInterval,
		Timeout:  time.Minute,
		New:      func(model.Instance, *control.Handle) Reconciler { return m },
	}})
	return m
}

func (m *headroomMonitor) stop() {
	m.runner.stop()
	m.events.Wait()
}

// observe completes obs, and starts a measurement if one is due. wasOpen tells whether the instance was open when
// PostgreSQL last ran.
func (m *headroomMonitor) observe(ctx context.Context, obs *node.Observation, seen *control.Observation, wasOpen bool) {
	open := seen.State == control.Running && seen.Open
	m.first.Do(func() {
		if open { // the first report of a restarted daemon must not call an exhausted instance healthy
			m.usage = m.usageOf(seen)
			_, _ = m.measure(ctx) // it is repeated in the background
		}
	})

	m.mu.Lock()
	defer m.mu.Unlock()

	if obs.Crashed && !m.exitKnown {
		m.oomExit = m.examineExit()
	}
	m.exitKnown = obs.Crashed
	obs.OutOfMemory = obs.Crashed && m.oomExit && wasOpen // otherwise clients are not the cause

	switch {
	case open:
		m.observeOpen(seen)
	case obs.State == ha.Down:
		m.shortages = model.Shortages{IDs: m.shortages.IDs, OOMKill: m.shortages.OOMKill}
		m.closedAt = m.now()
	default:
		m.closedAt = m.now()
	}
	obs.Details.Shortages = m.shortages
}

func (m *headroomMonitor) observeOpen(seen *control.Observation) {
	if m.now()-m.closedAt > oomKillShown {
		m.shortages.OOMKill = ""
	}

	if seen.Sessions > 0 && m.now()-m.memoryAt >= auditInterval { // a query needs no WAL to use up memory
		m.memoryAt = m.now()
		m.due = m.due || process.Memory(seen.PID).Low()
	}

	current := m.usageOf(seen)
	m.due = m.due || current != m.usage || m.isDue(needCatalogs, m.activity.evidence(), m.measuredAt)
	m.usage = current

	// The steps of an election, and the first moments of a new primary, need the agent's session.
	if isDetached(seen, m.cluster) {
		m.detachedAt = m.now()
	}
	if m.due && m.now()-max(m.closedAt, m.detachedAt) >= settleTime {
		m.runner.startDue(node.Task{})
	}
}

// examineExit reports whether the OOM killer has made PostgreSQL exit, and if so records it. The log says only that a
// process got SIGKILL, and the kernel's count only that some process was killed, so it takes both.
func (m *headroomMonitor) examineExit() bool {
	before := m.oomKills[0]
	kills := process.OOMKills()
	m.oomKills = [2]int64{kills, kills}
	m.shortages.OOMKill = ""
	if kills == before {
		return false
	}
	killed, ok := m.pg.KilledProcess()
	if !ok {
		return false
	}

	text := "the kernel's OOM killer ended " + killed.Name
	if killed.Query != "" {
		text += ", which was running: " + load.QueryName(killed.Query, false)
	}
	m.shortages.OOMKill = fmt.Sprintf("%.200s", text) // it travels in heartbeats
	m.events.Go(func() {                              // the restart must not wait for the store
		defer panics.ToLog(m.log, "memory-event")
		m.eventf(model.SeverityError, model.EventMemoryExhausted, "%s ran out of memory and restarts: %s", m.self.Name, text)
	})
	return true
}

// Reconcile measures once. If PostgreSQL does not answer, which others report, the last result stands.
func (m *headroomMonitor) Reconcile(ctx context.Context, _ node.Task) error {
	found, err := m.measure(ctx)
	if err != nil {
		m.log.Debug("failed to measure the use of connections and IDs", "error", err)
		return clock.Sleep(ctx, headroomRetryDelay) // each failure adds to PostgreSQL's log
	}
	m.announce(found)

	hurry := found.IDs.Low() && found.IDs.Holder.Kind == ""
	if m.config.hurryVacuum.Swap(hurry) == hurry {
		return nil
	}
	_, err = m.config.apply(ctx) // after a failure, the next reconciliation does it
	return err
}

// measure updates and returns the shortages.
func (m *headroomMonitor) measure(ctx context.Context) (model.Shortages, error) {
	kills := process.OOMKills()
	m.mu.Lock()
	usage := m.usage
	m.mu.Unlock()

	headroom, err := m.pg.Headroom(ctx)
	if err != nil {
		return model.Shortages{}, err
	}
	spec := m.cluster.spec()
	measured := findShortages(&spec, headroom, process.Memory(usage.postmaster), usage.primary)

	m.mu.Lock()
	defer m.mu.Unlock()
	reported := smooth(m.recent, measured)
	reported.OOMKill = m.shortages.OOMKill
	m.shortages = reported
	m.recent = append(m.recent, measured)
	m.recent = m.recent[max(len(m.recent)-recentMeasurements, 0):]
	m.lowest = headroom.LowestLimit

	m.oomKills = [2]int64{m.oomKills[1], kills}
	m.due = usage != m.usage || measured != model.Shortages{}
	m.measuredAt = m.now()
	return reported, nil
}

// findShortages returns the measurements that are low. The limits of roles and databases count only if those are
// declared, since nothing tells whether the others are meant to get in.
func findShortages(spec *model.ClusterSpec, h control.Headroom, memory model.MemoryUse, primary bool) model.Shortages {
	matters := func(u model.ConnectionUse) bool {
		declared := true
		switch u.Scope {
		case model.ScopeRole:
			_, declared = roles.Declared(*spec).Users[u.Name]
		case model.ScopeDatabase:
			_, declared = spec.AllDatabases()[u.Name]
		}
		return declared && u.Low() && (primary || u.Limit > 0) // the primary reports a limit of 0 for all
	}

	var found model.Shortages
	if at := slices.IndexFunc(h.Connections, matters); at >= 0 {
		found.Connections = h.Connections[at]
	}
	if primary && h.IDs.Low() {
		found.IDs = h.IDs
	}
	if memory.Low() {
		found.Memory = memory
		found.Memory.LeftBytes &^= 1<<20 - 1
	}
	return found
}

// smooth returns what to report after the recent measurements and the current one. A single peak is no reason to warn.
// A connection that seems free for a moment does not end an outage: pg_stat_activity lacks the clients that are still
// logging in, although they hold one.
func smooth(recent []model.Shortages, current model.Shortages) model.Shortages {
	var previous model.Shortages
	var exhausted model.ConnectionUse
	for _, measured := range recent {
		previous = measured
		if measured.Connections.Exhausted() {
			exhausted = measured.Connections
		}
	}

	if current.Connections.Low() && !current.Connections.Exhausted() {
		current.Connections = cmp.Or(exhausted, previous.Connections)
	}
	if !previous.Memory.Low() {
		current.Memory = model.MemoryUse{}
	}
	return current
}

// announce records an event for each shortage that has begun.
func (m *headroomMonitor) announce(s model.Shortages) {
	const advice = "; pgctl status %s has the remedy"
	for _, e := range []struct {
		kind     model.EventKind
		holds    bool
		severity model.Severity
		what     string
		detail   fmt.Stringer
	}{
		{
			model.EventConnectionsExhausted, s.Connections.Exhausted(), model.SeverityError,
			"refuses new clients", s.Connections,
		},
		{
			model.EventConnectionsLow, s.Connections.Low() && !s.Connections.Exhausted(), model.SeverityWarning,
			"has few connections left", s.Connections,
		},
		{model.EventWraparoundReached, s.IDs.Exhausted(), model.SeverityError, "refuses writes", s.IDs},
		{model.EventWraparoundNear, s.IDs.Low() && !s.IDs.Exhausted(), model.SeverityWarning, "will refuse writes", s.IDs},
		{model.EventMemoryLow, s.Memory.Low(), model.SeverityWarning, "is short of memory", s.Memory},
	} {
		last, ever := m.announcedAt[e.kind]
		switch {
		case !e.holds:
			m.announced[e.kind] = false
		case !m.announced[e.kind] && (!ever || m.now()-last >= shortageEventInterval):
			m.announced[e.kind] = true
			m.announcedAt[e.kind] = m.now()
			m.eventf(e.severity, e.kind, "%s %s: %s"+advice, m.self.Name, e.what, e.detail, m.self.Cluster)
		}
	}
}
