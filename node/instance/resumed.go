package instance

import (
	"context"
	"errors"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/ha"
)

// KillResumed ends the PostgreSQL of an instance whose host was reverted to a snapshot with its memory. The next daemon
// finds it stopped, and so has it compared with the other copies. A clean shutdown would write WAL, and send it to
// standbys that have other WAL in that place.
//
// If discard is set, the incarnation is also marked as lost; no manager of it may exist then. That is for a primary
// with standbys, since no comparison of positions shows what it has written since the revert.
func (d Deps) KillResumed(ctx context.Context, i model.Instance, cluster model.Cluster, discard bool) error {
	pg, err := d.Locate(i, cluster)
	if err != nil {
		return err
	}
	killErr := pg.Processes.KillAll(ctx, pg.PGData())
	if !discard {
		return killErr
	}

	state, err := loadStateStore(stateDir(pg.Dir()), i)
	if err == nil {
		err = state.updateLocal(func(l *ha.Local) { l.Overtaken = true })
	}
	return errors.Join(killErr, err)
}
