package monitor

import (
	"cmp"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/pgctl/pgctl/api/pgview"
	"github.com/pgctl/pgctl/monitor/load"
	"github.com/pgctl/pgctl/system/userfs"
)

const (
	// maxActivities limits the distinct ones in a minute. Further ones count only by their wait event.
	maxActivities = 5000
	// statementsWait is how long a minute that has ended waits for the growth of pg_stat_statements.
	statementsWait = 3 * time.Second
	// maxUnsavedMinutes limits the memory while the disk hangs.
	maxUnsavedMinutes = 2000
)

// An activity is what an active session is doing.
type activity struct {
	waitType, wait, user, application, database string

	queryID int64
	query   string // only if there is no queryID
}

// A minute holds the samples of an instance in one role, in the form that is cheapest for the sampling loop.
type minute struct {
	stream     string
	start      int64 // Unix ms
	primary    bool
	seconds    int64
	cores      int
	vitals     load.Vitals
	activities map[activity]int64
	texts      map[int64]string // by query ID, as in pg_stat_activity
	statements []statementGrowth
}

// A loadCounter counts the active sessions of an instance.
type loadCounter struct {
	current *minute
	ended   *minute // waits for its statements
	endedAt time.Time
	recent  pgview.CurrentLoad
}

// isActive reports whether the process works for a user, or vacuums. A WAL sender is always in the state active.
func (r *row) isActive() bool {
	t := &r.texts
	return t[colState] == "active" && t[colType] != "walsender" && t[colWaitType] != "Activity" && !isInternal(t[colUser])
}

// count adds the latest sample of i, and returns a minute that is complete, or nil. A sample without an answer from SQL
// is a gap.
func (c *loadCounter) count(i *instance, now time.Time, host *hostRecord) (complete *minute) {
	cores := host.Usage.Cores
	s := i.latest
	known := s.Status == pgview.StatusRunning && s.Statistics != nil
	start := now.UnixMilli() / load.Minute * load.Minute
	primary := known && s.Statistics.Role == "primary"

	if m := c.current; m != nil && (m.start != start || (known && m.primary != primary)) {
		complete = c.ended
		c.ended = m
		c.endedAt = now
		c.current = nil
	}
	if known && c.current == nil {
		c.current = &minute{
			stream:     i.stream,
			start:      start,
			primary:    primary,
			cores:      cores,
			activities: map[activity]int64{},
			texts:      map[int64]string{},
		}
	}

	if m := cmp.Or(c.ended, c.current); m != nil && len(m.statements) < maxActivities {
		m.statements = append(m.statements, i.growth...)
	}
	if complete == nil && c.ended != nil && (i.growth != nil || now.Sub(c.endedAt) >= statementsWait) {
		complete = c.ended
		c.ended = nil
	}
	i.growth = nil

	if !known {
		return complete
	}
	active := 0.0
	c.current.seconds++
	c.current.vitals.Add(s.vitals(i.Cluster, host.FileSystems))
	for _, r := range s.rows {
		if r.isActive() {
			c.current.add(r)
			active++
		}
	}

	// A moving average with a time constant of 30 samples, like the load average of Unix.
	c.recent = pgview.CurrentLoad{Sessions: c.recent.Sessions + (active-c.recent.Sessions)/30, Cores: cores}
	return complete
}

func (m *minute) add(r *row) {
	t := &r.texts
	a := activity{
		waitType:    t[colWaitType],
		wait:        t[colWait],
		user:        t[colUser],
		application: t[colApplication],
		database:    t[colDatabase],
		queryID:     r.queryID,
	}
	if a.queryID == 0 {
		a.query = t[colQuery]
	}
	if len(m.activities) >= maxActivities && m.activities[a] == 0 {
		a = activity{
			waitType:    a.waitType,
			wait:        a.wait,
			user:        pgview.Other,
			application: pgview.Other,
			database:    pgview.Other,
			query:       pgview.Other,
		}
	}

	m.activities[a]++
	if a.queryID != 0 && m.texts[a.queryID] == "" {
		m.texts[a.queryID] = t[colQuery]
	}
}

// period names the activities and sums them by dimension.
func (m *minute) period() *load.Period {
	p := load.NewPeriod(m.start, m.primary)
	p.Seconds = m.seconds
	p.Cores = m.cores
	p.Vitals = m.vitals

	names := map[int64]string{}
	for _, g := range m.statements {
		p.Table(pgview.ByQuery).Add(g.name, g.Usage)
		names[g.queryID] = g.name
	}
	for id, text := range m.texts {
		if names[id] == "" {
			names[id] = load.QueryName(text, false)
		}
	}

	for a, samples := range m.activities {
		wait := load.CPU
		if a.wait != "" {
			wait = a.waitType + ":" + a.wait
		}
		query := names[a.queryID]
		if a.queryID == 0 {
			query = load.QueryName(a.query, false)
		}
		for n, name := range [...]string{wait, query, a.user, a.application, a.database} { // as in pgview.Dimensions
			u := load.Usage{Samples: samples}
			if pgview.Dimensions[n] == pgview.ByQuery {
				u.Waits = load.WaitsOf(a.waitType, samples)
			}
			p.Tables[n].Add(cmp.Or(strings.ToValidUTF8(name, "\uFFFD"), "(none)"), u)
		}
	}
	return p
}

// A loadRecorder saves minutes, in one directory for each stream.
type loadRecorder struct {
	dir     string
	writers map[string]*load.Writer
	sweptAt time.Time
}

func (r *loadRecorder) save(minutes []*minute, now time.Time) (err error) {
	if err := os.MkdirAll(r.dir, 0o700); err != nil {
		return err
	}
	if err := checkFreeSpace(r.dir); err != nil {
		return err
	}

	if now.Sub(r.sweptAt) >= 24*time.Hour {
		r.writers = map[string]*load.Writer{}
		r.sweptAt = now
		err = r.sweep(now)
	}

	for _, m := range minutes {
		if r.writers[m.stream] == nil {
			w, openErr := load.NewWriter(filepath.Join(r.dir, m.stream))
			if openErr != nil {
				err = errors.Join(err, openErr)
				continue
			}
			r.writers[m.stream] = w
		}
		err = errors.Join(err, r.writers[m.stream].Add(m.period()))
	}
	return err
}

// sweep expires the histories of all instances, including those that have left the host.
func (r *loadRecorder) sweep(now time.Time) error {
	entries, err := userfs.Own.ReadDir(r.dir)
	for _, entry := range entries {
		if !entry.IsDir() {
			continue
		}
		w, sweepErr := load.NewWriter(filepath.Join(r.dir, entry.Name()))
		if sweepErr == nil {
			sweepErr = w.Trim(now.UnixMilli())
		}
		err = errors.Join(err, sweepErr)
	}
	return err
}

// recordLoad starts to save the minutes that are complete, unless earlier ones are still being saved.
func (l *loop) recordLoad(now time.Time) {
	if err, ok := l.loadSaving.poll(); ok {
		if err != nil && !l.loadFailed {
			l.options.Log.Warn("failed to save the load history; will try again with the next minute", "error", err)
		}
		l.loadFailed = err != nil
	}

	minutes := l.minutes[max(len(l.minutes)-maxUnsavedMinutes, 0):]
	l.minutes = nil
	if l.options.HistoryAge == 0 || l.options.LoadDir == "" {
		return
	}

	if l.loadSaving.running() {
		l.minutes = minutes
	} else if len(minutes) > 0 || now.Sub(l.loadSavedAt) >= time.Hour { // a host without instances has to sweep too
		l.loadSavedAt = now
		l.loadSaving.start(now, func() error { return l.loadRecorder.save(minutes, now) })
	}
}

// Load answers q from each history that this host has of the cluster with the given team and ID. That includes the
// instances that have left it. q must have passed Check.
func (s *Sampler) Load(cluster Target, q load.Query) (parts []load.Part) {
	entries, _ := userfs.Own.ReadDir(s.options.LoadDir) // there is none until the first minute has ended
	cluster.Name = ""
	for _, entry := range entries {
		if strings.HasSuffix(entry.Name(), streamName(cluster)) {
			if part := load.Read(filepath.Join(s.options.LoadDir, entry.Name()), q); len(part.Points) > 0 || part.Coarse {
				parts = append(parts, part)
			}
		}
	}
	return parts
}

// CurrentLoads returns the recent load of the local instances that answer SQL, by name.
func (s *Sampler) CurrentLoads() map[string]pgview.CurrentLoad {
	loads := map[string]pgview.CurrentLoad{}
	if m := s.latest.Load(); m != nil {
		for name, i := range m.instances {
			if i.Status == pgview.StatusRunning && i.load.Cores > 0 {
				loads[name] = pgview.CurrentLoad{Sessions: round(i.load.Sessions), Cores: i.load.Cores}
			}
		}
	}
	return loads
}
