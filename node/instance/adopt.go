package instance

import (
	"context"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node"
	"github.com/pgctl/pgctl/node/ha"
)

// moveIn gives the incarnation of an adopted member its data directory. That precedes its agent, which would report the
// data as lost. Afterwards the instance is like any other.
func moveIn(e env, state *stateStore, c *model.Cluster) error {
	owner := c.Status.FormerOwner
	if owner == nil || state.snapshot().local.SystemID != "" {
		return nil
	}
	m, _ := model.MemberOn(owner.Members, e.self.Host)
	if m.Incarnation != e.self.Incarnation {
		return nil
	}

	if c.Status.OwnerChange.Stops() {
		return node.ErrWithdrawn
	}
	switch moved, err := e.pg.MoveIn(context.Background(), owner, m); {
	case err == nil && !moved && c.Status.OwnerChange.In(model.StepStart):
		return model.Errorf(model.CodeRefused, "the daemon cannot find %s", m.DataDir)
	case err != nil || !moved:
		return err
	}
	if err := inheritPermanentSlots(e.pg, c.Spec.Slots); err != nil {
		return err
	}
	if isStandby := m.Host != owner.Members[0].Host; isStandby {
		if err := ownSlotCopies(e, state, c.Spec.Slots); err != nil {
			return err
		}
	}

	return state.updateLocal(func(l *ha.Local) { l.RecordAdoption(owner) })
}

// ownSlotCopies takes over the copies that Patroni keeps of its permanent logical slots. They would count as a user's
// slots otherwise, which nobody advances.
func ownSlotCopies(e env, state *stateStore, declared map[string]model.Slot) error {
	copies := map[string]model.Epoch{}
	for name, slot := range declared {
		if slot.Logical() && hasSlot(e.pg, name) {
			copies[name] = hadCopy
		}
	}
	if len(copies) == 0 {
		return nil
	}
	return state.updateRuntime(func(rc *runtimeConfig) { rc.LogicalSlots = copies })
}
