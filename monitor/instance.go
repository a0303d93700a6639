package monitor

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/pgctl/pgctl/api/pgview"
	"github.com/pgctl/pgctl/internal/backoff"
	osprocess "github.com/pgctl/pgctl/system/process"
)

const (
	// The times between two readings of the statistics: while someone watches, while clients work, and otherwise.
	statisticsInterval       = 5 * time.Second
	activeStatisticsInterval = 15 * time.Second
	idleStatisticsInterval   = time.Minute
	// activePeriod is how long an instance counts as active after its last work, and as watched after a request.
	activePeriod = 2*statisticsInterval + Interval
	// stoppedFindInterval is the time between two looks for the postmaster of an instance that is meant to be stopped.
	stoppedFindInterval = time.Minute
	// sustainedWork is the number of consecutive samples with background work that make an instance active.
	sustainedWork = 3
	maxBackoff    = 8 * time.Second
)

// A snapshot is the state of one instance. It is immutable.
type snapshot struct {
	header
	rows []*row // by PID
}

// header is the part of a snapshot that the history stores as JSON.
type header struct {
	Status         pgview.Status      `json:"status"`
	Problem        string             `json:"problem,omitempty"`
	MaxConnections int                `json:"maxConnections,omitempty"`
	Directories    [2]directory       `json:"directories"` // data and WAL
	Statistics     *pgview.Statistics `json:"statistics,omitempty"`
}

// instance samples one instance. Except for watchedAt, it belongs to the sampling loop.
type instance struct {
	Target
	stream    string       // name of its history
	watchedAt atomic.Int64 // Unix time in ms of the last request for the latest sample

	proc       *procReader
	header     header
	postmaster *process // nil if stopped
	processes  map[int]*process
	ownPID     int // backend of the sampler's session

	session      *session // belongs to query while that is running
	query        task[queryResult]
	queryError   error
	failures     int
	retryAt      time.Time
	statisticsAt time.Time
	ratesSince   time.Time // the reading before it
	foundAt      time.Time // of the last look for the postmaster
	statementsAt time.Time // when pg_stat_statements was last read
	sizedAt      time.Time
	sizingTook   time.Duration

	growth []statementGrowth // that load has not counted yet
	load   loadCounter
	use    useMeter

	blockers blockerFinder

	logins        Logins
	loginsChanged bool // the processes may differ from logins

	postgresUsed bool // a client has worked in database postgres since statisticsAt

	activeAt    time.Time
	workStreak  int
	totals      Totals
	latest      *snapshot
	changed     bool   // the set of processes differs from latest
	significant uint64 // counts the changes that the history must record at once
}

func (i *instance) isActive(now time.Time) bool { return now.Sub(i.activeAt) < activePeriod }

func (i *instance) isWatched(now time.Time) bool {
	return now.Sub(time.UnixMilli(i.watchedAt.Load())) < activePeriod
}

// scan reads /proc and starts a query if one is needed.
func (i *instance) scan(ctx context.Context, now time.Time, interval time.Duration) {
	if result, ok := i.query.poll(); ok {
		i.merge(result, now)
	}
	if i.postmaster != nil {
		i.checkClocks(now)
	}

	watched := i.isWatched(now)
	age := now.Add(Interval / 2).Sub(i.statisticsAt) // ticks are not exactly one Interval apart
	statements := watched || i.isActive(now) || i.activeAt.After(i.statementsAt)
	statistics := age > idleStatisticsInterval ||
		(watched && age > statisticsInterval) ||
		(i.activeAt.After(i.ratesSince) && age > activeStatisticsInterval) || // until the rates are without that work
		(statements && !sameMinute(now, i.statisticsAt)) // so that they count for the minute in which they ran
	request := queryRequest{
		at:         now,
		find:       i.postmaster == nil && (!i.Stopped || watched || now.Sub(i.foundAt) >= stoppedFindInterval),
		statistics: statistics,
		statements: statements,
		postgres:   i.postgresUsed,
		sql:        !now.Before(i.retryAt) && i.postmaster != nil,
	}

	for _, p := range i.processes {
		if !p.sample(i.proc, interval, watched || (request.statistics && request.sql)) {
			i.forget(p, now)
		} else if p.numbers[colUserCPU] != missing { // not the first sample of an old process
			i.totals.CPU += p.cpuDelta
			if p.client {
				i.totals.ClientCPU += p.cpuDelta
			}
			i.totals.Read += int64(float64(max(p.numbers[colRead], 0)<<10) * interval.Seconds())
			i.totals.Written += int64(float64(max(p.numbers[colWrite], 0)<<10) * interval.Seconds())
		}
	}

	if i.query.running() {
		return
	}
	i.listProcesses(&request, watched)
	request.preparedWaiter = i.blockers.preparedWaiter
	i.blockers.preparedWaiter = 0
	if request.find {
		i.foundAt = now
	}

	if request.find || len(request.untyped)+len(request.pids)+len(request.wereIdle) > 0 ||
		(request.statistics && request.sql) {
		session := i.session
		i.query.start(now, func() queryResult { return session.run(ctx, request) })
	}
}

// listProcesses adds the processes to request whose description may be out of date.
func (i *instance) listProcesses(request *queryRequest, watched bool) {
	for pid, p := range i.processes {
		wasIdle := p.client && p.texts[colState] == "idle"
		// Should the CPU clock not show a short run, a session would keep its query or transaction until it runs again.
		recheck := request.statistics && p.client && (!wasIdle || p.onlyTitleRead)
		switch {
		case !request.sql || (!p.stale && !recheck):
		case wasIdle && !watched && !request.statistics:
			request.wereIdle = append(request.wereIdle, pid)
			p.stale = false
			p.onlyTitleRead = true
		default:
			request.pids = append(request.pids, pid)
			p.stale = false
			p.onlyTitleRead = false
		}

		if p.texts[colType] == "" && p.cpuDelta != 0 {
			request.untyped = append(request.untyped, pid)
		}
	}
}

// checkClocks finds out which processes exist and which have worked.
func (i *instance) checkClocks(now time.Time) {
	working := false
	for _, p := range i.processes {
		if !p.checkClock() {
			i.forget(p, now)
			continue
		}
		working = working || p.working
		if p.working && p.client {
			i.activeAt = now
			i.postgresUsed = i.postgresUsed || p.texts[colDatabase] == "postgres"
		}
	}

	i.workStreak++
	if !working {
		i.workStreak = 0
	} else if i.workStreak >= sustainedWork {
		i.activeAt = now
	}

	if i.postmaster == nil || i.postmaster.cpuDelta == 0 { // it cannot fork without running
		return
	}
	for _, pid := range osprocess.ChildPIDs(i.postmaster.pid) {
		if i.processes[pid] != nil || pid == i.ownPID {
			continue
		}
		if p := newProcess(pid); p.checkClock() {
			i.processes[pid] = p
			i.changed = true
			if i.postmaster.cpuAtRead != 0 { // not the first listing, so the process began in the last interval
				clear(p.counters[:])
			}
		}
	}
}

// forget removes a process that has exited, and with the postmaster all others.
func (i *instance) forget(p *process, now time.Time) {
	delete(i.processes, p.pid)
	i.proc.release(&p.files)
	i.changed = true
	if p == i.postmaster {
		i.postmaster = nil
		i.header.Statistics = nil
		i.queryError = nil
		i.forgetAll()
	}
	if p.client {
		i.activeAt = now
		i.loginsChanged = true
	}
}

func (i *instance) forgetAll() {
	for _, p := range i.processes {
		i.proc.release(&p.files)
	}
	clear(i.processes)
	i.loginsChanged = true
}

// merge applies the result of a query.
func (i *instance) merge(r queryResult, now time.Time) {
	for n, d := range r.directories {
		if old := &i.header.Directories[n]; d.Path != "" && (d.Path != old.Path || d.Device != old.Device) {
			*old = d
			i.sizedAt = time.Time{}
		}
	}

	if r.postmaster != 0 {
		i.postmaster = newProcess(r.postmaster)
		i.postmaster.texts[colType] = pgview.TypePostmaster
		i.postmaster.queried = true
		i.processes = map[int]*process{r.postmaster: i.postmaster}
		i.changed = true
		i.activeAt = now
		i.statisticsAt = time.Time{}
		i.retryAt = time.Time{}
		i.failures = 0
	}
	if i.postmaster == nil || r.find {
		return
	}

	i.ownPID = r.ownPID
	if i.processes[r.ownPID] != nil {
		i.forget(i.processes[r.ownPID], now)
	}
	for pid, name := range r.types {
		if p := i.processes[pid]; p != nil && name != "" {
			p.texts[colType] = name
			p.queried = true
			p.dirty = true
		}
	}

	if r.statistics != nil {
		i.header.Statistics = &r.statistics.Statistics
		i.header.MaxConnections = r.statistics.MaxConnections
		i.use.sharedBuffers = r.statistics.SharedBuffers
		i.totals.Commits = add(i.totals.Commits, r.statistics.newCommits)
		i.totals.Rollbacks = add(i.totals.Rollbacks, r.statistics.newRollbacks)
		i.totals.WAL = r.statistics.Position
		i.totals.Turnover = r.statistics.Turnover
		i.ratesSince = i.statisticsAt
		i.statisticsAt = now
		i.postgresUsed = false
		if r.statistics.growth != nil {
			i.growth = r.statistics.growth
			i.statementsAt = r.statistics.at
		}
	}

	if r.prepared != nil {
		i.blockers.prepared = *r.prepared
	}
	if r.sql {
		i.mergeActivity(r, now)
	}
}

// add returns a new counter, since the old one, which may be nil, has been published.
func add(counter *int64, growth int64) *int64 {
	if counter != nil {
		growth += *counter
	}
	return &growth
}

// mergeActivity applies the rows of pg_stat_activity, or the failure to read them.
func (i *instance) mergeActivity(r queryResult, now time.Time) {
	i.queryError = r.err
	if r.err != nil {
		i.failures++
		i.retryAt = now.Add(backoff.Delay(i.failures, Interval/2, maxBackoff))
		i.statisticsAt = time.Time{}
		for _, p := range i.processes {
			p.stale = p != i.postmaster
		}
		return
	}

	i.failures = 0
	for _, activity := range r.activity {
		if p := i.processes[activity.pid]; p != nil {
			before := p.login()
			p.setActivity(activity)
			i.loginsChanged = i.loginsChanged || p.login() != before
			if p.client && (p.published == nil || p.row != *p.published) {
				i.activeAt = now
				i.postgresUsed = i.postgresUsed || p.texts[colDatabase] == "postgres"
			}
		}
	}
}

// setActivity copies the columns that come from SQL.
func (p *process) setActivity(r row) {
	if r.texts[colWaitType] == "Lock" && r.texts[colBlockedBy] == unknownBlockers {
		r.texts[colBlockedBy] = ""
		if r.numbers[colQueryStart] == p.numbers[colQueryStart] {
			r.texts[colBlockedBy] = p.texts[colBlockedBy]
		}
	}

	copy(p.texts[colType:], r.texts[colType:])
	p.queryID = r.queryID
	p.backendStart = r.backendStart
	p.tls = r.tls
	for _, column := range []int{colTransactionStart, colQueryStart, colLeader} {
		p.numbers[column] = r.numbers[column]
	}

	p.client = p.texts[colDatabase] != "" && p.texts[colUser] != "" && !isInternal(p.texts[colUser])
	p.queried = true
	p.dirty = true
}

// status returns the Status and Problem of the instance.
func (i *instance) status(now time.Time) (pgview.Status, string) {
	switch {
	case i.postmaster == nil:
		return pgview.StatusStopped, "PostgreSQL is not running"
	case i.postmaster.texts[colOSState] == "T" || i.postmaster.texts[colOSState] == "t":
		return pgview.StatusUnresponsive, "the postmaster is suspended by a signal or a debugger"
	case i.queryError != nil:
		return pgview.StatusUnresponsive, fmt.Sprintf("PostgreSQL does not answer queries: %v", i.queryError)
	case i.query.running() && now.Sub(i.query.started) > Interval:
		return pgview.StatusUnresponsive, "PostgreSQL does not answer queries"
	}
	return pgview.StatusRunning, ""
}

// publish updates latest and significant.
func (i *instance) publish(now time.Time) {
	i.header.Status, i.header.Problem = i.status(now)
	significant := i.latest == nil || i.isActive(now) || i.latest.Status != i.header.Status ||
		i.latest.Problem != i.header.Problem
	for _, p := range i.processes {
		if p.published == nil || (p.dirty && *p.published != p.row) {
			p.published = new(p.row)
			i.changed = true
			significant = significant || p.working || p.settling
		}
		p.dirty = false
	}
	if i.latest != nil && !i.changed && i.latest.header == i.header {
		return
	}

	next := &snapshot{header: i.header, rows: make([]*row, 0, len(i.processes))}
	for _, p := range i.processes {
		next.rows = append(next.rows, p.published)
	}
	slices.SortFunc(next.rows, func(a, b *row) int { return cmp.Compare(a.pid, b.pid) })
	i.latest = next
	i.changed = false
	if significant {
		i.significant++
	}
}
