package instance

import (
	"context"
	"slices"
	"strings"
	"time"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node"
	"github.com/pgctl/pgctl/provision/postgres/config"
)

// slotSyncReconciler enables sync_replication_slots on a promotable standby, but only while there are failover slots:
// it requires hot_standby_feedback, which holds back VACUUM on the primary.
//
// A logical slot left from this instance's time as the primary blocks all synchronization if the new primary has one
// of the same name. Its consumer continues from that one, so the local slot is dropped, but only after the instance
// has been seen streaming from the new primary. A slot that the primary lacks is the last record of its consumer's
// position and is kept.
type slotSyncReconciler struct {
	env
	state  *stateStore
	config *configurator

	checkedEpoch    model.Epoch
	checkedAt       time.Duration
	reportedOrphans string
}

// Reconcile checks the failover slots in each new epoch and every slotInterval.
func (r *slotSyncReconciler) Reconcile(ctx context.Context, task node.Task) error {
	l, spec, tags := task.View.Leadership, task.Cluster.Spec, task.Cluster.Spec.Tags[r.self.Name]
	current, now := r.state.snapshot().runtime, r.now()
	enable := spec.Version >= config.FailoverSlotsMajor && config.LogicalDecodingEnabled(spec.Parameters) &&
		!tags.NoFailover && tags.Delay == 0 && tags.From == ""
	streaming := l.Phase == model.Steady && current.Upstream != nil &&
		task.View.Postgres.Receiver == r.self.Incarnation.MemberName(l.Epoch)
	due := r.checkedEpoch != l.Epoch || now-r.checkedAt >= slotInterval
	if !enable && !current.SyncSlots || !streaming || !due {
		return nil
	}
	r.checkedEpoch, r.checkedAt = l.Epoch, now
	if enable {
		var err error
		if enable, err = r.prepare(ctx, current.Upstream); err != nil {
			return err
		}
	}
	if enable == current.SyncSlots {
		return nil
	}
	return r.config.update(ctx, func(rc *runtimeConfig) { rc.SyncSlots = enable })
}

// prepare drops conflicting local slots and reports whether synchronization is needed: either the primary has
// failover slots, or this standby has synchronized ones, which only the slot sync worker can drop.
func (r *slotSyncReconciler) prepare(ctx context.Context, primary *upstream) (bool, error) {
	if logical, err := r.pg.LogicalDecodingEnabled(ctx); err != nil || !logical { // the new wal_level needs a restart
		return false, err
	}
	local, err := r.pg.FailoverSlots(ctx)
	if err != nil {
		return false, err
	}
	remote, err := r.pg.UpstreamFailoverSlots(ctx, r.pg.Upstream(primary.Host, primary.Port, ""))
	if err != nil {
		return false, err
	}
	needed := len(remote) > 0
	var orphans []string
	for name, synced := range local {
		switch {
		case synced:
			needed = true
		case !slices.Contains(remote, name):
			orphans = append(orphans, name)
		default:
			dropped, err := r.pg.DropStaleFailoverSlot(ctx, name)
			if err != nil {
				return false, err
			}
			if dropped {
				r.eventf(model.SeverityInfo, "slot.replaced",
					"replacing logical slot %s on former primary %s with one synchronized from the current primary",
					name, r.self.Name)
			}
		}
	}
	r.reportOrphans(orphans)
	return needed, nil
}

func (r *slotSyncReconciler) reportOrphans(orphans []string) {
	slices.Sort(orphans)
	names := strings.Join(orphans, ", ")
	if names != "" && names != r.reportedOrphans {
		r.eventf(model.SeverityWarning, "slot.orphaned",
			"logical slot %s exists only on %s because it was not synchronized before the primary changed; "+
				"recreate it on the primary and drop the old one", names, r.self.Name)
	}
	r.reportedOrphans = names
}
