package model

import (
	"fmt"
	"maps"
	"slices"
	"time"
)

// FleetWork is what a FleetRollout does to each cluster.
type FleetWork string

// Values of FleetWork.
const (
	FleetClass   FleetWork = "class"   // gives it the latest version of its class
	FleetCommit  FleetWork = "commit"  // lets its git source apply a commit
	FleetRestart FleetWork = "restart" // a rolling restart
	FleetUpgrade FleetWork = "upgrade" // a rolling restart for a minor upgrade
)

// FleetPhase is the state of a FleetRollout.
type FleetPhase string

// Values of FleetPhase.
const (
	FleetRunning  FleetPhase = "running"
	FleetPaused   FleetPhase = "paused" // by a person
	FleetHalted   FleetPhase = "halted" // by evidence against it
	FleetDone     FleetPhase = "done"
	FleetCanceled FleetPhase = "canceled"
	FleetReverted FleetPhase = "reverted"
	FleetReplaced FleetPhase = "replaced" // by the rollout of a later change
)

// WaveOutcome tells how a wave has ended.
type WaveOutcome string

// Values of WaveOutcome.
const (
	WavePassed   WaveOutcome = "passed"
	WaveUntested WaveOutcome = "untested" // no application has used its clusters, or not for long enough
	WaveAccepted WaveOutcome = "accepted" // by a person, despite evidence
)

// FleetRollout brings one change to many clusters, a wave at a time.
type FleetRollout struct {
	Name    string    `json:"name"`
	Work    FleetWork `json:"work"`
	Subject string    `json:"subject,omitempty"` // the class or the git source
	Commit  string    `json:"commit,omitempty"`
	Now     bool      `json:"now,omitempty"` // its restarts wait for no maintenance window
	// Before is the last version of the class that was rolled out completely. Responses leave it out.
	Before *ClassSpec `json:"before,omitempty"`

	Phase    FleetPhase `json:"phase"`
	Waves    []Wave     `json:"waves"`
	Evidence []Evidence `json:"evidence,omitempty"` // why it has halted

	Created  time.Time `json:"created"`
	Revision uint64    `json:"revision"` // store index of the last change
}

// Wave is a group of clusters that is changed and then watched.
type Wave struct {
	Clusters []string      `json:"clusters"`
	Wait     time.Duration `json:"wait"` // for which they are watched after the last has changed

	Began   time.Time            `json:"began,omitzero"`
	Changed map[string]time.Time `json:"changed,omitempty"` // when the change was in effect, by cluster
	// Unhealthy were so when the wave began. They get the change, but are not waited for, and their health is no evidence.
	Unhealthy []string `json:"unhealthy,omitempty"`
	Excused   []string `json:"excused,omitempty"` // a person has continued despite evidence from them
	// AwaitsWindows is true while each cluster that lacks the change waits for its maintenance window.
	AwaitsWindows bool        `json:"awaitsWindows,omitempty"`
	Outcome       WaveOutcome `json:"outcome,omitempty"`
}

// Evidence is a sign that a change has harmed a cluster.
type Evidence struct {
	Cluster string `json:"cluster"`
	Message string `json:"message"`
}

// MinLevel returns the feature level of the store that a rollout needs.
func (FleetRollout) MinLevel() int { return 2 }

// Ended reports whether r will change nothing more.
func (r *FleetRollout) Ended() bool {
	return r.Phase != FleetRunning && r.Phase != FleetPaused && r.Phase != FleetHalted
}

// Clone returns a copy whose waves can be changed.
func (r FleetRollout) Clone() FleetRollout {
	r.Waves = slices.Clone(r.Waves)
	for n := range r.Waves {
		w := &r.Waves[n]
		w.Clusters = slices.Clone(w.Clusters)
		w.Changed = maps.Clone(w.Changed)
		w.Excused = slices.Clone(w.Excused)
	}
	return r
}

// Clusters returns those of all waves, in their order.
func (r *FleetRollout) Clusters() (all []string) {
	for _, w := range r.Waves {
		all = append(all, w.Clusters...)
	}
	return all
}

// Current returns the index of the first wave that has not ended, or -1.
func (r *FleetRollout) Current() int {
	return slices.IndexFunc(r.Waves, func(w Wave) bool { return w.Outcome == "" })
}

// AwaitsWindows is that of the current wave.
func (r *FleetRollout) AwaitsWindows() bool {
	return r.Current() >= 0 && r.Waves[r.Current()].AwaitsWindows
}

// WaveOf returns the index of the wave that has a cluster, or -1.
func (r *FleetRollout) WaveOf(cluster string) int {
	return slices.IndexFunc(r.Waves, func(w Wave) bool { return slices.Contains(w.Clusters, cluster) })
}

// Holds reports whether a cluster must not get the change yet.
func (r *FleetRollout) Holds(cluster string) bool {
	at := r.WaveOf(cluster)
	return at >= 0 && !r.Ended() && r.Waves[at].Outcome == "" && (r.Waves[at].Began.IsZero() || r.Phase != FleetRunning)
}

// Awaited returns the clusters in which the change is not in effect yet.
func (w *Wave) Awaited() []string {
	return slices.DeleteFunc(slices.Clone(w.Clusters), func(name string) bool {
		_, isChanged := w.Changed[name]
		return isChanged || slices.Contains(w.Excused, name)
	})
}

// WatchedUntil returns when the wave ends, if no cluster is awaited.
func (w *Wave) WatchedUntil() time.Time {
	last := w.Began
	for _, at := range w.Changed {
		if at.After(last) {
			last = at
		}
	}
	return last.Add(w.Wait)
}

// Progress says in one line how far r has got.
func (r *FleetRollout) Progress() string {
	at := r.Current()
	if at < 0 {
		return "all waves have ended"
	}

	w := &r.Waves[at]
	awaited := w.Awaited()
	text := fmt.Sprintf("wave %d of %d: %d of %d changed", at+1, len(r.Waves), len(w.Changed), len(w.Clusters))
	switch {
	case r.Phase != FleetRunning || w.Began.IsZero():
		return text
	case len(awaited) > 0 && w.AwaitsWindows:
		return text + "; waiting for the maintenance window of " + awaited[0]
	case len(awaited) > 0:
		return text + "; waiting for " + awaited[0]
	}
	return text + "; watching until " + w.WatchedUntil().UTC().Format(time.RFC3339)
}
