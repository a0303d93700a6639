package instance

import (
	"context"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/ha"
)

// moveIn gives the incarnation of an adopted member its data directory. That precedes its agent, which would report the
// data as lost. Afterwards the instance is like any other.
func moveIn(e env, state *stateStore, owner *model.FormerOwner) error {
	if owner == nil || state.snapshot().local.SystemID != "" {
		return nil
	}
	m, _ := model.MemberOn(owner.Members, e.self.Host)
	if m.Incarnation != e.self.Incarnation {
		return nil
	}

	if moved, err := e.pg.MoveIn(context.Background(), owner, m); err != nil || !moved {
		return err
	}
	return state.updateLocal(func(l *ha.Local) {
		l.SystemID = owner.SystemID
		l.MaxTimeline = owner.Timeline
	})
}
