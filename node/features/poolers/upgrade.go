package poolers

import (
	"context"
	"net/http"
	"slices"
	"time"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node"
	"github.com/pgctl/pgctl/node/forward"
	"github.com/pgctl/pgctl/node/server"
	"github.com/pgctl/pgctl/postgres/pooler"
)

// upgradeInterval is the time between looks at whether the maintenance window is open.
const upgradeInterval = 30 * time.Second

func (m *Manager) upgradeRoute() forward.Route {
	return forward.Route{
		Method: http.MethodPost, Path: "/pooler-upgrade", Role: model.Operator, Handler: m.requestUpgrade,
		Doc: server.Doc{
			ID: "upgradePoolers", Summary: "Restart the poolers beside an instance if their binary has been replaced",
			Description: "It returns before the restart, which disconnects their clients.", Response: api.ChangeResult{},
		},
	}
}

func (m *Manager) requestUpgrade(w http.ResponseWriter, _ *http.Request, instance model.Instance) error {
	affected, err := m.workersBeside(instance)
	if err != nil {
		return err
	}

	for _, each := range affected {
		each.upgradeNow.Store(true)
		each.wake()
	}
	return server.WriteChanged(w, m.Store.State().Index(), "the outdated poolers on "+m.Name+" will restart")
}

// upgrade restarts a PgBouncer whose binary has been replaced. That disconnects its clients, so it takes a request or
// a maintenance window, and lets their transactions end first.
func (w *worker) upgrade(ctx context.Context) (again time.Duration, _ error) {
	state := w.Store.State()
	c, _ := state.Cluster(w.id.cluster)
	m := state.Maintenance()
	if !w.upgradeNow.Load() && (len(m.Windows(&c)) == 0 || m.WindowWait(&c, time.Now()) != nil) {
		return upgradeInterval, nil
	}

	outdated, err := w.process.Outdated(ctx)
	if ignoreStopped(err) != nil {
		return 0, err
	}
	if !outdated {
		w.upgradeNow.Store(false)
		return upgradeInterval, nil
	}
	if pooler.Version(ctx) == "" {
		return 0, model.Errorf(model.CodeUnavailable, "the installed PgBouncer does not run; keeping the old process")
	}

	l, _ := state.Leadership(c.Name)
	request, drainTimeout := node.NewPause(c, slices.Collect(state.Instances(c.Name)), l)
	own := &pause{Before: request.Before, Until: w.Clock() + request.Timeout}
	if began, err := w.pauseUnlessPaused(ctx, own); !began || err != nil {
		return checkInterval, err
	}

	drainCtx, cancel := context.WithTimeout(ctx, drainTimeout)
	defer cancel()
	_ = w.awaitIdle(drainCtx) // what is left is interrupted, as in a switchover
	return checkInterval, w.stopOutdated(ctx, own)
}

func (w *worker) pauseUnlessPaused(ctx context.Context, p *pause) (began bool, err error) {
	w.control.Lock()
	defer w.control.Unlock()
	if ctx.Err() != nil || w.state.Pause != nil {
		return false, ctx.Err()
	}
	return true, w.beginPause(ctx, p)
}

// stopOutdated stops the process, for reconcile to start another. It yields to a switchover or failover that has
// replaced or ended the pause.
func (w *worker) stopOutdated(ctx context.Context, own *pause) error {
	w.control.Lock()
	if ctx.Err() != nil || w.state.Pause != own {
		w.control.Unlock()
		return ctx.Err()
	}
	w.state.Pause = nil
	w.outcomes.Delete(w.id) // Problem reports it until the next process runs
	err := w.process.Stop(ctx)
	w.control.Unlock()
	w.wake()
	if err != nil {
		return err
	}

	w.RecordEvent(model.Event{
		Severity: model.SeverityInfo, Cluster: w.id.cluster, Host: w.Name, Kind: model.EventPoolerUpgraded,
		Message: w.name + " on " + w.Name + " is restarting with the updated PgBouncer; its clients must reconnect",
	})
	return nil
}
