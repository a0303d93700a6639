package webhooks

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/server"
	"github.com/pgctl/pgctl/node/service"
	"github.com/pgctl/pgctl/raftstore"
)

const (

	// checkInterval is the time between two checks of a cluster. Its health depends on the age of heartbeats, so there
	// is no change to wait for. A check reads only memory.
	checkInterval = 5 * time.Second
	// A change is announced once this many checks in a row have found it, so that a switchover or a problem that comes
	// and goes causes no stream of events.
	outageChecks = 2 // 5 s, for a problem that makes the cluster unwritable
	settleChecks = 7 // 30 s, for other problems and for the end of any
)

// StatusFunc returns the health of a cluster.
type StatusFunc func(*raftstore.State, *model.Cluster) api.ClusterStatus

// problemController returns the leader controller that records when a problem begins and ends. It has a key for each
// cluster whose events go to a webhook.
func problemController(store server.Store, status StatusFunc) service.Controller {
	return service.Controller{
		Name:    "problem-events",
		Topics:  []raftstore.Topic{raftstore.ClustersTopic, raftstore.SecretsTopic},
		Pause:   time.Second,
		Workers: 1, // the loss of a host must not flood Raft while failovers need it
		Keys:    watchedClusters,
		New: func(key service.Key) service.Step {
			return (&announcer{store: store, status: status, cluster: key.Cluster}).step
		},
	}
}

func watchedClusters(state *raftstore.State) service.Keys {
	keys := service.Keys{}
	receivers := owners(state)
	for c := range state.Clusters() {
		if slices.Contains(receivers, c.Owner()) || slices.Contains(receivers, model.Installation) {
			keys[service.Key{Cluster: c.Name, Name: fmt.Sprint(c.ID)}] = 0 // with the ID, a namesake starts afresh
		}
	}
	return keys
}

// announcer records the events about the problems of one cluster.
type announcer struct {
	store   server.Store
	status  StatusFunc
	cluster string
	tracker *problemTracker // nil until the event log has been read
}

func (a *announcer) step(ctx context.Context) (time.Duration, error) {
	if a.tracker == nil {
		// A new Raft leader may not have applied its predecessor's last events yet.
		if err := a.store.Linearize(ctx); err != nil {
			return 0, err
		}
		a.tracker = newProblemTracker(a.store.State().Events(raftstore.EventFilter{Cluster: a.cluster}))
	}

	state := a.store.State()
	cluster, exists := state.Cluster(a.cluster)
	if !exists {
		return 0, nil
	}

	if events := a.tracker.update(a.status(state, &cluster)); len(events) > 0 {
		if _, err := server.Commit(ctx, a.store, raftstore.RecordEvents{Events: events}); err != nil {
			a.tracker = nil // only the log tells whether they were recorded
			return 0, err
		}
	}
	return service.Aligned(checkInterval), nil
}

// problemTracker decides which changes in the problems of a cluster are announced. Problems with the same code count
// as one.
type problemTracker struct {
	announced map[model.ProblemCode]model.Severity // the problems that have begun and not ended
	streaks   map[change]int                       // checks in a row that have found an unannounced change
}

// change is the beginning, worsening or end of a problem.
type change struct {
	kind     model.EventKind
	code     model.ProblemCode
	severity model.Severity
}

// newProblemTracker continues from the events of a cluster, oldest first.
func newProblemTracker(log []model.Event) *problemTracker {
	t := &problemTracker{announced: map[model.ProblemCode]model.Severity{}}
	for _, e := range log {
		if e.Host == "" { // an agent can record only events that name it, and must not silence a problem
			t.remember(e)
		}
	}
	return t
}

func (t *problemTracker) remember(e model.Event) {
	switch e.Kind {
	case model.EventProblemBegan:
		t.announced[e.Code] = e.Severity
	case model.EventProblemEnded:
		delete(t.announced, e.Code)
	}
}

// update takes the result of one check, and returns the events that are due.
func (t *problemTracker) update(status api.ClusterStatus) (due []model.Event) {
	if status.NoHeartbeats { // most problems would seem to have ended
		return nil
	}

	previous := t.streaks
	t.streaks = map[change]int{}
	for _, e := range t.unannounced(status) {
		needed := settleChecks
		if e.Severity == model.SeverityError {
			needed = outageChecks
		}

		c := change{kind: e.Kind, code: e.Code, severity: e.Severity}
		t.streaks[c] = previous[c] + 1
		if t.streaks[c] >= needed {
			t.remember(e)
			due = append(due, e)
		}
	}
	return due
}

// unannounced returns an event for each problem that is new, more severe than announced, or gone.
func (t *problemTracker) unannounced(status api.ClusterStatus) (events []model.Event) {
	present := map[model.ProblemCode]bool{}
	for _, p := range status.Problems {
		if present[p.Code] { // the first is the worst
			continue
		}
		present[p.Code] = true

		severity := severityOf(p, status.Health)
		before, known := t.announced[p.Code]
		if !known || slices.Index(severities, severity) < slices.Index(severities, before) {
			events = append(events, model.Event{
				Severity: severity,
				Cluster:  status.Name,
				Kind:     model.EventProblemBegan,
				Code:     p.Code,
				Message:  fmt.Sprintf("%s: %.1000s; see pgctl status %s", p.Code, p.Message, status.Name),
			})
		}
	}

	for _, code := range slices.Sorted(maps.Keys(t.announced)) {
		if !present[code] {
			events = append(events, model.Event{
				Severity: model.SeverityInfo,
				Cluster:  status.Name,
				Kind:     model.EventProblemEnded,
				Code:     code,
				Message:  fmt.Sprintf("%s has ended; the cluster is %s", code, status.Health),
			})
		}
	}
	return events
}

func severityOf(p api.Problem, cluster api.Level) model.Severity {
	switch {
	case p.Level == api.LevelDown:
		return model.SeverityError
	case cluster == api.LevelCreating && !p.NeedsOperator:
		return model.SeverityInfo
	}
	return model.SeverityWarning
}
