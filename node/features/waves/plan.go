package waves

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"time"

	"github.com/pgctl/pgctl/api/selector"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/model/settings"
	"github.com/pgctl/pgctl/raftstore/fsm"
)

const (
	maxWaves = 20
	maxWait  = 7 * 24 * time.Hour
)

// declaredWave is an entry of the setting rollout.waves.
type declaredWave struct {
	Selector string `json:"selector"`
	Wait     string `json:"wait,omitempty"`
}

var (
	declaredWaves = settings.Key[[]declaredWave]{
		Name: settings.RolloutWaves, Check: checkWaves,
		Doc: "The order in which a change reaches many clusters; see pgctl explain guides/rollouts",
	}
	defaultWait = settings.Key[string]{
		Name: "rollout.wait", Default: "5m", Check: checkWait,
		Doc: "How long the applications of a wave are watched, unless the wave has its own wait",
	}
)

func checkWaves(all []declaredWave) error {
	if len(all) > maxWaves {
		return fmt.Errorf("must not have more than %d waves", maxWaves)
	}
	for n, w := range all {
		s, err := selector.Parse(w.Selector)
		if err == nil && s.AsksHealth() {
			err = errors.New("a wave cannot depend on the health")
		}
		if err == nil && w.Wait != "" {
			err = checkWait(w.Wait)
		}
		if err != nil {
			return fmt.Errorf("wave %d: %w", n+1, err)
		}
	}
	return nil
}

func checkWait(text string) error {
	wait, err := model.ParseDuration(text, "wait")
	if err == nil && wait > maxWait {
		return errors.New("wait must be at most 7d")
	}
	return err
}

func waitOf(state *fsm.State, text string) time.Duration {
	if text == "" {
		text = defaultWait.Get(state.SettingValue)
	}
	wait, _ := model.ParseDuration(text, "wait") // checked when it was stored
	return wait
}

// AreDeclared reports whether the installation has declared waves.
func AreDeclared(state *fsm.State) bool { return len(declaredWaves.Get(state.SettingValue)) > 0 }

// Empty returns a rollout that has no waves yet, and is not stored.
func Empty(state *fsm.State, work model.FleetWork, subject string) model.FleetRollout {
	name := cmp.Or(subject, string(work)) + "-" + strconv.FormatUint(state.Index(), 10)
	return model.FleetRollout{Name: name, Work: work, Subject: subject, Phase: model.FleetRunning}
}

// Assign puts each cluster into the first declared wave that selects it, or else into a last one. Empty waves are left
// out. It fails with model.CodeRefused if a wave names a label that no cluster has, since a typo would merge waves.
func Assign(state *fsm.State, r *model.FleetRollout, clusters []*model.Cluster) error {
	var all []*model.Cluster
	for c := range state.Clusters() {
		all = append(all, &c)
	}

	left := slices.Clone(clusters)
	for n, declared := range append(declaredWaves.Get(state.SettingValue), declaredWave{}) {
		s, _ := selector.Parse(declared.Selector) // checked when it was stored; the last one selects all
		if err := s.CheckLabels(all); err != nil {
			return model.Errorf(model.CodeRefused, "wave %d of the setting %s: %s", n+1, declaredWaves.Name,
				model.Message(err)).WithHint("correct the setting, or label the clusters")
		}

		wave := model.Wave{Wait: waitOf(state, declared.Wait)}
		left = slices.DeleteFunc(left, func(c *model.Cluster) bool {
			isInWave := s.Matches(c)
			if isInWave {
				wave.Clusters = append(wave.Clusters, c.Name)
			}
			return isInWave
		})
		if len(wave.Clusters) > 0 {
			r.Waves = append(r.Waves, wave)
		}
	}
	return nil
}

// BeginWith moves some clusters of r into a wave of their own, before all others and with the wait of the first.
func BeginWith(r *model.FleetRollout, clusters ...string) {
	if len(clusters) == 0 {
		return
	}

	first := model.Wave{Clusters: clusters, Wait: r.Waves[0].Wait}
	for n := range r.Waves {
		r.Waves[n].Clusters = slices.DeleteFunc(r.Waves[n].Clusters, func(name string) bool {
			return slices.Contains(clusters, name)
		})
	}
	rest := slices.DeleteFunc(r.Waves, func(w model.Wave) bool { return len(w.Clusters) == 0 })
	r.Waves = append([]model.Wave{first}, rest...)
}

// Begin returns the commands that store a planned rollout.
func Begin(r model.FleetRollout) []fsm.Command {
	return record(r, model.EventWavesBegan, "rollout %s is %s: %s", r.Name, r.Phase, r.Progress())
}

// End returns the commands that end an unfinished rollout in the given phase.
func End(r model.FleetRollout, phase model.FleetPhase) []fsm.Command {
	r.Phase = phase
	return record(r, model.EventWavesEnded, "rollout %s is %s", r.Name, phase)
}

// record returns the commands that store r with an event. All teams can read that, so it must name no cluster.
func record(r model.FleetRollout, kind model.EventKind, format string, args ...any) []fsm.Command {
	return []fsm.Command{fsm.PutFleetRollout{Rollout: r}, fsm.Eventf("", model.SeverityInfo, kind, format, args...)}
}
