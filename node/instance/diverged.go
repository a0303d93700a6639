package instance

import (
	"context"
	"path/filepath"
	"sync/atomic"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node"
	"github.com/pgctl/pgctl/node/ha"
	"github.com/pgctl/pgctl/postgres/control"
	"github.com/pgctl/pgctl/system/userfs"
)

// divergedWAL keeps and reports the WAL that an instance gives up to follow the primary. A failure never holds up the
// rewind or base backup, because the cluster needs its standby back.
type divergedWAL struct {
	env
	cluster   *clusterCache
	consumers *consumerGuard
	latest    atomic.Pointer[model.DivergedWAL] // for the instance's report
}

func lineageOf(source *ha.Source) control.Lineage {
	return control.Lineage{
		SystemID: source.SystemID,
		Timeline: source.Timeline,
		History:  source.History,
		Origins:  source.Origins,
	}
}

// keep copies the WAL that a rewind against source is about to delete.
func (w *divergedWAL) keep(ctx context.Context, source *ha.Source) {
	d, err := w.pg.KeepDivergedWAL(ctx, lineageOf(source))
	w.report(ctx, d, err)
}

// noteRetired reports the WAL of earlier incarnations that a base backup of source will not contain.
func (w *divergedWAL) noteRetired(ctx context.Context, source *ha.Source) {
	dirs, _ := userfs.Own.Glob(filepath.Join(filepath.Dir(w.pg.Dir()), "*"+retiredInfix+"*")) // the pattern is valid
	for _, dir := range dirs {
		d, err := w.pg.NoteDivergedWAL(ctx, filepath.Base(dir), lineageOf(source))
		if err != nil { // often the reason why it was retired
			w.log.Info("cannot read the WAL of a retired data directory", "directory", dir, "error", err)
		}
		w.report(ctx, d, nil)
	}
}

func (w *divergedWAL) report(ctx context.Context, d *model.DivergedWAL, err error) {
	if d != nil {
		w.consumers.afterDivergence(ctx, w.cluster.get().Status.Data.LogicalSlots, d)
	}

	eventf := func(severity model.Severity, format string, args ...any) {
		w.detailedEventf(severity, model.EventWALDiverged, model.EventDetails{DivergedWAL: d}, format, args...)
	}
	switch {
	case ctx.Err() != nil && err != nil: // the step is repeated
	case d == nil && err != nil:
		eventf(model.SeverityWarning, "cannot read the WAL that %s is about to discard: %v", w.self.Name, err)
	case d == nil:
	case err != nil:
		eventf(model.SeverityWarning, "%s has WAL that the primary lacks: %s: %v", w.self.Name, d, err)
	case d.Commits == 0:
		eventf(model.SeverityInfo, "%s had WAL that the primary lacks: %s", w.self.Name, d)
	default:
		eventf(model.SeverityWarning, "%s had WAL that the primary lacks: %s on %s; "+
			"clients may have been told of those commits if they did not wait for a standby", w.self.Name, d, w.self.Host)
		w.latest.Store(w.pg.LatestDivergedWAL())
	}
}

// Reconcile picks up what an earlier daemon has kept or an operator has deleted.
func (w *divergedWAL) Reconcile(context.Context, node.Task) error {
	w.latest.Store(w.pg.LatestDivergedWAL())
	return nil
}
