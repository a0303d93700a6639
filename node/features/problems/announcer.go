package problems

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/server"
	"github.com/pgctl/pgctl/node/service"
	"github.com/pgctl/pgctl/raftstore/fsm"
)

const (
	// checkInterval is the time between two checks. Health depends on the age of heartbeats, so there is no change to
	// wait for. A check reads only memory.
	checkInterval = 5 * time.Second
	// A change is announced once this many checks in a row have found it, so that a switchover or a problem that comes
	// and goes causes no stream of events.
	outageChecks = 2 // 5 s, for a problem that makes the cluster unwritable
	settleChecks = 7 // 30 s, for other problems and for the end of any
)

// severities lists those of problems, worst first.
var severities = []model.Severity{model.SeverityError, model.SeverityWarning, model.SeverityInfo}

// announcer records the events about the problems of one cluster, or of the installation.
type announcer struct {
	store   fsm.Store
	cluster string // empty for the installation
	check   func(*fsm.State) (status api.ClusterStatus, exists bool)
	tracker *problemTracker // nil until the event log has been read
}

func (a *announcer) step(ctx context.Context) (time.Duration, error) {
	if a.tracker == nil {
		// A new Raft leader may not have applied its predecessor's last events yet.
		if err := a.store.Linearize(ctx); err != nil {
			return 0, err
		}
		log := a.store.State().Events(fsm.EventFilter{Cluster: a.cluster})
		a.tracker = newProblemTracker(slices.DeleteFunc(log, func(e model.Event) bool { return e.Cluster != a.cluster }))
	}

	status, exists := a.check(a.store.State())
	if !exists {
		return 0, nil
	}

	if events := a.tracker.update(status); len(events) > 0 {
		if _, err := server.Commit(ctx, a.store, fsm.RecordEvents{Events: events}); err != nil {
			a.tracker = nil // only the log tells whether they were recorded
			return 0, err
		}
	}
	return service.Aligned(checkInterval), nil
}

// problemTracker decides which changes in a list of problems are announced.
type problemTracker struct {
	announced map[identity]model.Severity // the problems that have begun and not ended
	streaks   map[change]int              // checks in a row that have found an unannounced change
}

// identity tells problems apart. Those of a cluster count as one if they have the same code.
type identity struct {
	code    model.ProblemCode
	subject string // see model.EventDetails.Subject
}

func identityOf(e model.Event) identity { return identity{e.Code, e.Details.Subject} }

// change is the beginning, worsening or end of a problem.
type change struct {
	identity
	kind     model.EventKind
	severity model.Severity
}

// newProblemTracker continues from earlier events, oldest first.
func newProblemTracker(log []model.Event) *problemTracker {
	t := &problemTracker{announced: map[identity]model.Severity{}}
	for _, e := range log {
		if e.Host == "" { // an agent can record only events that name it, and must not silence a problem
			t.remember(e)
		}
	}
	return t
}

func (t *problemTracker) isAnnounced(id identity) bool { return t.announced[id] != "" }

func (t *problemTracker) remember(e model.Event) {
	switch e.Kind {
	case model.EventProblemBegan:
		t.announced[identityOf(e)] = e.Severity
	case model.EventProblemEnded:
		delete(t.announced, identityOf(e))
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

		c := change{identity: identityOf(e), kind: e.Kind, severity: e.Severity}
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
	present := map[identity]bool{}
	for _, p := range status.Problems {
		e := began(status.Name, p)
		id := identityOf(e)
		if present[id] { // the first is the worst
			continue
		}
		present[id] = true

		before, known := t.announced[id]
		if !known || slices.Index(severities, e.Severity) < slices.Index(severities, before) {
			events = append(events, e)
		}
	}

	byName := func(a, b identity) int { return cmp.Or(cmp.Compare(a.code, b.code), cmp.Compare(a.subject, b.subject)) }
	for _, id := range slices.SortedFunc(maps.Keys(t.announced), byName) {
		if !present[id] {
			events = append(events, ended(status, id))
		}
	}
	return events
}

func began(cluster string, p api.Problem) model.Event {
	e := model.Event{
		Severity: p.Severity,
		Cluster:  cluster,
		Kind:     model.EventProblemBegan,
		Code:     p.Code,
		Message:  strings.TrimSpace(fmt.Sprintf("%s: %.1000s; see pgctl status %s", p.Code, p.Message, cluster)),
	}
	if cluster == "" {
		e.Details.Subject = cmp.Or(p.Subject, p.Host)
	}
	return e
}

func ended(status api.ClusterStatus, id identity) model.Event {
	problem := string(id.code)
	if id.subject != "" {
		problem += " of " + id.subject
	}
	if id.code == CodeShared {
		problem = "the problem of many clusters with " + id.subject
	}
	whole := "cluster"
	if status.Name == "" {
		whole = "installation"
	}

	return model.Event{
		Severity: model.SeverityInfo,
		Cluster:  status.Name,
		Kind:     model.EventProblemEnded,
		Code:     id.code,
		Message:  fmt.Sprintf("%s has ended; the %s is %s", problem, whole, status.Health),
		Details:  model.EventDetails{Subject: id.subject},
	}
}
