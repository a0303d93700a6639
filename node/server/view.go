package server

import (
	"context"
	"iter"
	"net/http"
	"slices"
	"time"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/internal/clock"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/raftstore/fsm"
)

const (
	maxWait = 60 * time.Second // upper limit of ?wait=
	// startupGrace is the period after startup in which requests wait for the local state to catch up instead of failing.
	// If all daemons have just started, the client has no other daemon to try.
	startupGrace = 5 * time.Second
)

// A View is a snapshot of the store as the caller of a request may see it. Its methods hide the clusters of other
// teams.
type View struct {
	// State is not filtered. Use it for hosts and settings, and for the details of clusters that the methods return.
	State *fsm.State
	Meta  api.Meta // the age of a consistent snapshot is 0

	caller   model.Caller
	selected map[string]bool // see Select; nil without a selector
}

// Cluster returns the cluster with the given name, or false if the caller sees none.
func (v View) Cluster(name string) (*model.Cluster, bool) {
	if c, ok := v.State.Cluster(name); ok && MayAccess(v.caller, c.Team) {
		return &c, true
	}
	return nil, false
}

// Clusters yields the caller's selected clusters by name, including deleted ones.
func (v View) Clusters() iter.Seq[*model.Cluster] {
	return func(yield func(*model.Cluster) bool) {
		for c := range v.State.Clusters() {
			if MayAccess(v.caller, c.Team) && v.Selects(c.Name) && !yield(&c) {
				return
			}
		}
	}
}

// Events is like [fsm.State.Events], but applies limit after filtering. The events of hosts and settings are
// visible to all teams.
func (v View) Events(after uint64, cluster string, limit int) []model.Event {
	if v.caller.Team == "" && !v.IsNarrowed() {
		return v.State.Events(fsm.EventFilter{Cluster: cluster, AfterIndex: after, Limit: limit})
	}
	events, _ := v.EventsSince(time.Time{}, after, cluster, limit)
	return events
}

// EventsSince is like [View.Events] without the events before since. It also counts those that limit has left out.
func (v View) EventsSince(since time.Time, after uint64, cluster string, limit int) (_ []model.Event, omitted int) {
	all := v.State.Events(fsm.EventFilter{Cluster: cluster, AfterIndex: after})
	visible := slices.DeleteFunc(all, func(e model.Event) bool {
		return e.At.Before(since) || !v.Selects(e.Cluster) || (v.caller.Team != "" && !v.seesEvent(&e))
	})

	if after == 0 {
		omitted = max(0, len(visible)-limit)
		return visible[omitted:], omitted
	}
	for n := limit; n < len(visible); n++ {
		if visible[n].Index != visible[n-1].Index {
			return visible[:n], len(visible) - n
		}
	}
	return visible, 0
}

// seesEvent decides for a caller with a team. The events of a cluster go with it to another team, and stay with their
// team when it is purged.
func (v View) seesEvent(e *model.Event) bool {
	if c, ok := v.State.Cluster(e.Cluster); ok && c.ID == e.ClusterID {
		return MayAccess(v.caller, c.Team)
	}
	if e.Cluster != "" || e.Owner != model.NoTeam {
		return MayAccess(v.caller, string(e.Owner))
	}
	return e.Kind.Subject() != "controller" // they may name a git source or a cluster's directory
}

// NotFound returns the error for an unknown cluster. It suggests a similar name that the caller may see.
func (v View) NotFound(name string) error {
	e := model.Errorf(model.CodeNotFound, "there is no cluster %q", name)
	if v.caller.Role == "" {
		return e // the route is anonymous
	}

	var names []string
	for c := range v.Clusters() {
		names = append(names, c.Name)
	}
	return e.WithHint("pgctl list shows all clusters").Suggest(name, names)
}

// CurrentView returns a snapshot for the request in ctx. A consistent one includes everything committed before the
// call, and fails with model.CodeUnavailable without a Raft quorum.
//
// It also fails if the caller of a read has lost access since the request began.
func CurrentView(ctx context.Context, consistent bool) (View, error) {
	info := requestInfoFrom(ctx)
	view, err := info.server.view(ctx, consistent)
	if err == nil && info.recheck != nil && view.Meta.Index != info.checked {
		err = info.recheck()
	}
	return view, err
}

func (s *server) view(ctx context.Context, consistent bool) (View, error) {
	for !s.CaughtUp() {
		if time.Since(s.Started) > startupGrace || clock.Sleep(ctx, 20*time.Millisecond) != nil {
			return View{}, model.Errorf(model.CodeUnavailable,
				"this daemon has not caught up with the servers since it started").
				WithHint("try again, or connect to another daemon")
		}
	}

	var age time.Duration
	if !consistent {
		age = s.Store.Age()
	} else if err := s.requireQuorum(ctx); err != nil {
		return View{}, err
	} else if err := s.Store.Linearize(ctx); err != nil {
		return View{}, err
	}

	state := s.Store.State()
	meta := api.Meta{Index: state.Index(), AgeMs: age.Milliseconds()}
	return View{State: state, Meta: meta, caller: CallerFrom(ctx)}, nil
}

// ReadView returns a snapshot that honors the query parameters consistent, index and wait. It waits for
// a change to cluster, or for any change if cluster is empty. It fails like [CurrentView], with model.CodeInvalid for a
// malformed parameter, and with model.CodeUnavailable if the request ends during the wait.
func ReadView(r *http.Request, cluster string) (View, error) {
	query := r.URL.Query()
	consistent, err := ParseBool(query.Get("consistent"), "consistent")
	if err != nil {
		return View{}, err
	}

	if wait := query.Get("wait"); wait != "" {
		index, err := ParseUint(query.Get("index"), "index")
		if err != nil {
			return View{}, err
		}
		d, err := model.ParseDuration(wait, "wait")
		if err != nil {
			return View{}, err
		}

		ctx, cancel := context.WithTimeout(r.Context(), min(d, maxWait))
		defer cancel()
		// An expired wait is not an error: the response shows the current state.
		if err := AwaitChange(ctx, cluster, index); err != nil && ctx.Err() == nil {
			return View{}, err
		}
		if err := r.Context().Err(); err != nil { // a canceled wait must not look like a change
			return View{}, model.Errorf(model.CodeUnavailable, "request canceled: %w", err)
		}
	}

	return CurrentView(r.Context(), consistent)
}

// ReadCluster is like [ReadView], and also returns the cluster that the path parameter {name} names. It fails with
// model.CodeNotFound if the caller sees no such cluster.
func ReadCluster(r *http.Request) (View, *model.Cluster, error) {
	name := r.PathValue("name")
	view, err := ReadView(r, name)
	if err != nil {
		return View{}, nil, err
	}
	c, ok := view.Cluster(name)
	if !ok {
		return View{}, nil, view.NotFound(name)
	}
	return view, c, nil
}

// AwaitChange blocks until the cluster has a change or event newer than index, or ctx is done. An empty cluster matches
// any change. ctx must be that of a request. It fails like [raftstore.Store.Wait].
func AwaitChange(ctx context.Context, cluster string, index uint64) error {
	topic := fsm.Everything
	if cluster != "" {
		topic = fsm.ClusterTopic(cluster)
	}
	_, err := requestInfoFrom(ctx).server.Store.Wait(ctx, index, topic)
	return err
}

// CurrentMeta returns the Meta of a response that is not built from a snapshot.
func CurrentMeta(store fsm.Store) api.Meta {
	return api.Meta{Index: store.State().Index(), AgeMs: store.Age().Milliseconds()}
}
