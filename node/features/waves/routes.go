package waves

import (
	"maps"
	"net/http"
	"slices"
	"time"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/server"
	"github.com/pgctl/pgctl/raftstore/fsm"
)

func routes(store fsm.Store) []server.Route {
	h := handlers{store}
	steer := func(action, summary string, decide func(*model.FleetRollout) error) server.Route {
		return server.Route{
			Method: "POST", Path: "/rollouts/{name}/" + action, Role: model.Operator, Handler: h.steer(decide),
			Doc: server.Doc{
				ID: action + "Rollout", Summary: summary, Response: api.RolloutResult{}, Params: []string{server.DryRunDoc},
			},
		}
	}

	return []server.Route{
		{Method: "GET", Path: "/rollouts", Role: model.Viewer, Handler: server.WithView(h.list), Doc: server.Doc{
			ID: "listRollouts", Summary: "List the rollouts to many clusters", Blocking: true, Response: api.Rollouts{},
		}},
		{Method: "POST", Path: "/rollouts", Role: model.Operator, Handler: server.WithBody(h.start), Doc: server.Doc{
			ID: "startRollout", Summary: "Restart many clusters in waves", Request: api.RolloutRequest{},
			Response: api.RolloutResult{}, Params: []string{server.DryRunDoc},
		}},
		{Method: "GET", Path: "/rollouts/{name}", Role: model.Viewer, Handler: server.WithView(h.get), Doc: server.Doc{
			ID: "getRollout", Summary: "Get the waves of a rollout, and its evidence", Blocking: true,
			Response: api.RolloutResult{},
		}},
		steer("pause", "Let a rollout change no further cluster", pause),
		steer("continue", "Continue a paused rollout, or a halted one despite its evidence", resume),
		steer("cancel", "End a rollout of restarts", cancel),
	}
}

type handlers struct{ store fsm.Store }

// visiblePart returns r with only the clusters that the caller may see, and false if a team has none in it.
func visiblePart(r *http.Request, view server.View, rollout model.FleetRollout) (model.FleetRollout, bool) {
	rollout = rollout.Clone()
	rollout.Before = nil
	if server.CallerFrom(r.Context()).Team == "" {
		return rollout, true
	}

	isHidden := func(name string) bool {
		_, isVisible := view.Cluster(name)
		return !isVisible
	}
	rollout.Evidence = slices.DeleteFunc(slices.Clone(rollout.Evidence), func(e model.Evidence) bool {
		return isHidden(e.Cluster)
	})
	found := false
	for n := range rollout.Waves {
		w := &rollout.Waves[n]
		w.Clusters = slices.DeleteFunc(w.Clusters, isHidden)
		w.Excused = slices.DeleteFunc(w.Excused, isHidden)
		w.Unhealthy = slices.DeleteFunc(slices.Clone(w.Unhealthy), isHidden)
		maps.DeleteFunc(w.Changed, func(name string, _ time.Time) bool { return isHidden(name) })
		found = found || len(w.Clusters) > 0
	}
	return rollout, found
}

func (h handlers) list(w http.ResponseWriter, r *http.Request, view server.View) error {
	out := api.Rollouts{Meta: view.Meta, Rollouts: []model.FleetRollout{}}
	for _, rollout := range view.State.FleetRollouts() {
		if part, isVisible := visiblePart(r, view, rollout); isVisible {
			out.Rollouts = append(out.Rollouts, part)
		}
	}
	return server.WriteJSON(w, view.Meta, out)
}

// Find returns the rollout of a name. The name of a class or git source stands for its latest.
func Find(state *fsm.State, name string) (found model.FleetRollout, exists bool) {
	for _, r := range state.FleetRollouts() {
		if r.Name == name {
			return r, true
		}
		if r.Subject == name && (!exists || found.Ended()) {
			found, exists = r, true
		}
	}
	return found, exists
}

// NotFound returns the error for an unknown rollout.
func NotFound(name string) error {
	return model.Errorf(model.CodeNotFound, "there is no rollout %.80q", name).WithHint("see pgctl rollout list")
}

func (h handlers) get(w http.ResponseWriter, r *http.Request, view server.View) error {
	rollout, exists := Find(view.State, r.PathValue("name"))
	part, isVisible := visiblePart(r, view, rollout)
	if !exists || !isVisible {
		return NotFound(r.PathValue("name"))
	}
	return server.WriteJSON(w, view.Meta, api.RolloutResult{Meta: view.Meta, Rollout: part})
}

func (h handlers) start(w http.ResponseWriter, r *http.Request, request api.RolloutRequest) error {
	server.SetAuditDetail(r.Context(), request)
	view, err := server.CurrentView(r.Context(), true)
	if err != nil {
		return err
	}
	view, err = view.Narrowed(r.Context(), request.Selector)
	if err != nil {
		return err
	}

	clusters := slices.DeleteFunc(slices.Collect(view.Clusters()), func(c *model.Cluster) bool {
		return !isRunning(c) || model.IsFollower(c.Name)
	})
	if len(clusters) == 0 {
		return model.Errorf(model.CodeNotFound, "no running cluster matches %.300s", request.Selector)
	}

	work := model.FleetRestart
	if request.Upgrade {
		work = model.FleetUpgrade
	}
	rollout := Empty(view.State, work, "")
	rollout.Now = request.Now
	if err := Assign(view.State, &rollout, clusters); err != nil {
		return err
	}
	return h.commit(w, r, rollout, Begin(rollout))
}

// steer returns the handler that lets decide change an unfinished rollout.
func (h handlers) steer(decide func(*model.FleetRollout) error) server.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) error {
		view, err := server.CurrentView(r.Context(), true)
		if err != nil {
			return err
		}
		stored, exists := Find(view.State, r.PathValue("name"))
		if !exists {
			return NotFound(r.PathValue("name"))
		}
		if stored.Ended() {
			return model.Errorf(model.CodeConflict, "rollout %s is already %s", stored.Name, stored.Phase)
		}

		next := stored.Clone()
		if err := decide(&next); err != nil {
			return err
		}
		if next.Phase == stored.Phase {
			server.SetUnchanged(r.Context())
			next.Before = nil
			return server.WriteJSON(w, view.Meta, api.RolloutResult{Meta: view.Meta, Rollout: next})
		}
		return h.commit(w, r, next, record(next, model.EventWavesSteered,
			"an operator has set rollout %s to %s", next.Name, next.Phase))
	}
}

func (h handlers) commit(w http.ResponseWriter, r *http.Request, rollout model.FleetRollout, all []fsm.Command) error {
	index, err := server.Commit(r.Context(), h.store, all...)
	if err != nil {
		return err
	}
	rollout.Before = nil
	meta := api.Meta{Index: index}
	return server.WriteJSON(w, meta, api.RolloutResult{Meta: meta, Changed: true, Rollout: rollout})
}

func pause(r *model.FleetRollout) error {
	if r.Phase == model.FleetRunning { // a halted one keeps its evidence
		r.Phase = model.FleetPaused
	}
	return nil
}

// resume excuses the clusters whose evidence has halted r. The others are still watched.
func resume(r *model.FleetRollout) error {
	for _, e := range r.Evidence {
		if w := &r.Waves[r.Current()]; !slices.Contains(w.Excused, e.Cluster) {
			w.Excused = append(w.Excused, e.Cluster)
		}
	}
	r.Evidence = nil
	r.Phase = model.FleetRunning
	return nil
}

func cancel(r *model.FleetRollout) error {
	switch r.Work {
	case model.FleetClass:
		return model.Errorf(model.CodeRefused, "the class would differ from its clusters for good").
			WithHint("run pgctl rollout pause %s, or pgctl rollout revert %[1]s", r.Name)
	case model.FleetCommit:
		return model.Errorf(model.CodeRefused, "git source %s would then apply the commit to all clusters", r.Subject).
			WithHint("run pgctl rollout pause %s, or revert the commit", r.Name)
	}
	r.Phase = model.FleetCanceled
	return nil
}
