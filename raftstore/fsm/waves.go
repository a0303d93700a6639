package fsm

import (
	"cmp"
	"slices"

	"github.com/pgctl/pgctl/model"
)

// keptFleetRollouts is how many stay after they have ended.
const keptFleetRollouts = 20

var fleetRolloutsTable = newTable("fleetrollouts", func(r *model.FleetRollout) string { return r.Name })

// FleetRollout looks up a rollout to many clusters. Clone it before changing it.
func (s *State) FleetRollout(name string) (model.FleetRollout, bool) {
	return value[model.FleetRollout](s.txn, fleetRolloutsTable, name)
}

// FleetRollouts returns all, in the order of their last changes.
func (s *State) FleetRollouts() []model.FleetRollout {
	all := slices.Collect(values(rows[model.FleetRollout](s.txn, fleetRolloutsTable, "id_prefix", "")))
	slices.SortStableFunc(all, func(a, b model.FleetRollout) int {
		return cmp.Or(cmp.Compare(a.Revision, b.Revision), a.Created.Compare(b.Created))
	})
	return all
}

// UnfinishedRollout returns the only one of some work on a subject that has not ended, if there is one.
func (s *State) UnfinishedRollout(work model.FleetWork, subject string) (model.FleetRollout, bool) {
	for _, r := range s.FleetRollouts() {
		if r.Work == work && r.Subject == subject && !r.Ended() {
			return r, true
		}
	}
	return model.FleetRollout{}, false
}

// PutFleetRollout creates or replaces a rollout, provided that the stored one has its revision, and that no other of
// the same work and subject is unfinished. It forgets the oldest that have ended.
type PutFleetRollout struct {
	Rollout model.FleetRollout `json:"rollout"`
}

func (PutFleetRollout) minLevel() int { return 2 }

func (c PutFleetRollout) check() error { return checkName("name", c.Rollout.Name, 2*maxHostName) }

func (c PutFleetRollout) apply(t *tx) error {
	next := c.Rollout
	old := cmp.Or(find[model.FleetRollout](t, fleetRolloutsTable, next.Name), &model.FleetRollout{Created: t.at})
	if err := expectRevision("rollout "+next.Name, &next.Revision, old.Revision); err != nil {
		return err
	}

	state := &State{txn: t.txn}
	if other, exists := state.UnfinishedRollout(next.Work, next.Subject); exists && other.Name != next.Name {
		return model.Errorf(model.CodeConflict, "rollout %s is still %s", other.Name, other.Phase).
			WithHint("see pgctl rollout show %s", other.Name)
	}

	next.Revision = t.index
	next.Created = old.Created
	t.put(fleetRolloutsTable, &next)
	t.touch(FleetRolloutsTopic)

	ended := slices.DeleteFunc(state.FleetRollouts(), func(r model.FleetRollout) bool { return !r.Ended() })
	for _, r := range ended[:max(0, len(ended)-keptFleetRollouts)] {
		t.drop(fleetRolloutsTable, find[model.FleetRollout](t, fleetRolloutsTable, r.Name))
	}
	return nil
}
