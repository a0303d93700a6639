package incidents

import (
	"context"
	"slices"
	"sync/atomic"
	"time"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/internal/clock"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/backend"
	"github.com/pgctl/pgctl/node/feature"
	"github.com/pgctl/pgctl/node/ha"
	"github.com/pgctl/pgctl/node/server"
	"github.com/pgctl/pgctl/node/service"
	"github.com/pgctl/pgctl/raftstore/fsm"
)

const (
	busyInterval = 500 * time.Millisecond // between samples while anything changes
	calmInterval = time.Second            // between checks that nothing does
	// blindAfter is the pause of this daemon, or the age of its state, from which it cannot tell what clients have seen.
	blindAfter = 10 * time.Second
	// noticeLifetime is how long a server keeps an event, in case it becomes the Raft leader.
	noticeLifetime = 10 * time.Second
)

// outageServices returns the services that record when the new clients of a cluster cannot commit, and for how long.
// Every server measures, because an outage often begins with the loss of the Raft leader. Whichever leads records the
// events.
func outageServices(env feature.Env, reporter backend.Reporter) []service.Service {
	if !env.Config.Cluster.Server {
		return nil
	}

	w := &watcher{env: env, reporter: reporter, batches: make(chan []notice), startedAt: env.Clock.Now()}
	return []service.Service{
		{Name: "outages", Run: w.watch},
		{Name: "outage-events", Run: w.record},
		{Name: "outage-mark", Run: w.mark},
	}
}

type watcher struct {
	env      feature.Env
	reporter backend.Reporter
	batches  chan []notice // to record, since Raft may block while watch must not
	sees     atomic.Bool   // the last samples were not blind

	// Only watch uses the rest.
	clusters map[model.ClusterID]*watched
	index    uint64        // of the store at the last samples
	ongoing  bool          // they have found an outage
	calmAt   time.Duration // when samples were last unnecessary
	due      []notice

	unseen    map[model.ClusterID]*unseen
	startedAt time.Duration // when this daemon started
	markedAt  time.Duration // see readMark; 0 once this daemon has seen
	sightedAt time.Duration // when the last blindness ended
}

// watched is what a server remembers about one cluster.
type watched struct {
	meter
	received   model.LSN     // the furthest WAL that any standby has reported
	receivedAt time.Duration // when that last changed
}

func (w *watcher) watch(ctx context.Context) error {
	w.unseen = map[model.ClusterID]*unseen{}
	w.markedAt = w.readMark()
	interval := calmInterval
	last := w.env.Clock.Now()
	for clock.Sleep(ctx, service.Aligned(interval)) == nil {
		now := w.env.Clock.Now()
		state := w.env.Store.State()
		if now-last > blindAfter {
			w.loseSight()
		}
		last = now

		changed := w.clusters == nil || w.ongoing || state.Index() != w.index
		if changed || !w.env.Node.Observer.CalmFor(calmInterval+busyInterval) {
			w.sampleAll(state, now)
			interval = min(w.env.Budget.Stretch(busyInterval), calmInterval)
		} else {
			w.calmAt = now
			interval = calmInterval
		}
		w.offer(now)
	}
	return nil
}

// loseSight stops the meters, and keeps what an estimate needs.
func (w *watcher) loseSight() {
	for id, cluster := range w.clusters {
		cluster.stillServed(w.calmAt - ha.HeartbeatInterval)
		if o := cluster.outage; o != nil && o.ended == 0 {
			w.unseen[id] = &unseen{servedAt: o.began}
		} else if cluster.servedAt != 0 {
			w.unseen[id] = &unseen{servedAt: cluster.servedAt}
		}
	}
	w.clusters = nil
	w.sees.Store(false)
}

// regainSight prepares the estimates for the time before this daemon started.
func (w *watcher) regainSight(state *fsm.State, now time.Duration) {
	if w.markedAt != 0 {
		for c := range state.Clusters() {
			w.unseen[c.ID] = &unseen{servedAt: w.markedAt, startedAt: w.startedAt}
		}
	}
	w.markedAt = 0
	w.sightedAt = now
	w.sees.Store(true)
}

// listen takes what the primaries that still reach a blind server report.
func (w *watcher) listen(state *fsm.State, now time.Duration) {
	for c := range state.Clusters() {
		if u := w.unseen[c.ID]; u != nil {
			l, _ := state.Leadership(c.Name)
			u.hear(currentReports(w.env.LiveStatus(c.Name)), l.Rule.Primary, now)
		}
	}
}

func (w *watcher) sampleAll(state *fsm.State, now time.Duration) {
	hosts := w.env.HostStatus()
	if !w.env.IsCaughtUp() || w.env.Store.Age() > blindAfter || len(backend.SilentMajority(state, hosts)) > 0 {
		w.loseSight()
		w.listen(state, now)
		return
	}

	if w.clusters == nil {
		w.regainSight(state, now)
	}
	previous := w.clusters
	estimates := w.unseen
	w.clusters = map[model.ClusterID]*watched{}
	w.unseen = map[model.ClusterID]*unseen{}
	w.index = state.Index()
	w.ongoing = false
	for c := range state.Clusters() {
		l, _ := state.Leadership(c.Name)
		if !l.Serving || l.Phase == model.Following || c.Deleted != nil || c.Spec.Instances == 0 {
			continue
		}

		live := w.env.LiveStatus(c.Name)
		s := sampleOf(w.reporter.ClusterStatus(state, &c), &l, live)
		s.at = now
		s.index = state.Index()
		if u := estimates[c.ID]; u != nil && w.env.Store.IsLeader() {
			if s.down || l.Phase != model.Steady || !showService(currentReports(live)) {
				w.unseen[c.ID] = u
				w.ongoing = true
				continue
			}
			w.estimate(u, state, c.Name, now)
		}

		cluster := previous[c.ID]
		if cluster == nil {
			cluster = &watched{}
		}
		w.clusters[c.ID] = cluster
		cluster.stillServed(w.calmAt - ha.HeartbeatInterval)

		s.doubt = cluster.doubt(live, l.Rule.Primary, now)
		due := cluster.add(s)
		if due != nil {
			due.event.Cluster = c.Name
			w.due = append(w.due, *due)
		}
		w.ongoing = w.ongoing || cluster.outage != nil
	}
}

// estimate makes the event due for an outage that began while this server was blind, if there was one.
func (w *watcher) estimate(u *unseen, state *fsm.State, cluster string, now time.Duration) {
	events := log(state.Events(fsm.EventFilter{Cluster: cluster}))
	if e, ok := u.conclude(events, w.sightedAt, now, time.Now()); ok {
		e.Cluster = cluster
		w.due = append(w.due, notice{event: e, index: state.Index(), at: now})
	}
}

// sampleOf returns the parts of a sample that follow from the status.
func sampleOf(status api.ClusterStatus, l *model.Leadership, live []api.LiveStatus) sample {
	s := sample{epoch: l.SteadyEpoch, down: status.Health == api.LevelDown}
	if s.down {
		s.cause = status.Problems[0]
		s.causeAge = ageOf(s.cause, live)
		isExcused := s.cause.Severity == model.SeverityInfo // by a planned reboot
		s.planned = isExcused || (!s.cause.RootCause && slices.ContainsFunc(status.Operations, stopsPrimary))
		s.unanswered = slices.ContainsFunc(live, func(i api.LiveStatus) bool { return i.ProbeUnanswered })
		return s
	}

	isOpenPrimary := func(i api.LiveStatus) bool { return i.Role == api.RolePrimary && i.Open }
	s.preparing = l.Phase == model.Recruiting && slices.ContainsFunc(live, isOpenPrimary)
	if !s.preparing && len(status.Activity) > 0 && status.Activity[0].Level == api.LevelDown {
		s.down = true
		s.cause = status.Activity[0]
		s.planned = true
	}
	return s
}

// ageOf returns sample.causeAge.
func ageOf(cause api.Problem, live []api.LiveStatus) time.Duration {
	n := slices.IndexFunc(live, func(l api.LiveStatus) bool { return l.Instance == cause.Instance })
	if cause.Code != "catalog-locked" || n < 0 {
		return 0
	}
	return time.Duration(live[n].Access.Lock.WaitedMs+live[n].AgeMs) * time.Millisecond
}

func stopsPrimary(op model.Operation) bool {
	kinds := []model.OperationKind{model.OpRestart, model.OpUpgrade, model.OpRestore}
	return op.Phase == model.OpRunning && slices.Contains(kinds, op.Kind)
}

// doubt returns sample.doubt.
func (w *watched) doubt(all []api.LiveStatus, primary model.Incarnation, now time.Duration) time.Duration {
	var live api.LiveStatus
	var received model.LSN
	for _, l := range all {
		if l.Incarnation == primary {
			live = l
		} else {
			received = max(received, l.LSN)
		}
	}
	if received != w.received && w.received != 0 {
		w.receivedAt = now
	}
	w.received = received

	// WAL that still reaches the standbys shows that only the daemon is silent.
	silence := time.Duration(live.AgeMs) * time.Millisecond
	if silence > api.HeartbeatTimeout {
		return min(silence, now-w.receivedAt)
	}
	return silence + time.Duration(live.StalledMs)*time.Millisecond
}

// offer hands the events that are due to record, unless that is busy.
func (w *watcher) offer(now time.Duration) {
	w.due = slices.DeleteFunc(w.due, func(n notice) bool { return now-n.at > noticeLifetime })
	if len(w.due) == 0 || !w.env.Store.IsLeader() {
		return
	}

	select {
	case w.batches <- slices.Clone(w.due):
	default:
	}
}

// record commits each batch as one entry, so that the loss of a host does not flood Raft while failovers need it.
func (w *watcher) record(ctx context.Context) error {
	for {
		select {
		case <-ctx.Done():
			return nil
		case batch := <-w.batches:
			events := unrecorded(w.env.Store.State(), batch)
			if len(events) == 0 {
				continue
			}
			if _, err := server.Commit(ctx, w.env.Store, fsm.RecordEvents{Events: events}); err != nil {
				w.env.Log.Warn("failed to record an outage; will retry", "error", err)
			}
		}
	}
}

// unrecorded returns the events that neither this nor an earlier Raft leader has recorded.
func unrecorded(state *fsm.State, batch []notice) (events []model.Event) {
	for _, n := range batch {
		// An agent can record only events that name it, and must not silence an outage.
		same := func(e model.Event) bool { return e.Kind == n.event.Kind && e.Host == "" }
		later := state.Events(fsm.EventFilter{Cluster: n.event.Cluster, AfterIndex: n.index})
		if !slices.ContainsFunc(later, same) {
			events = append(events, n.event)
		}
	}
	return events
}
