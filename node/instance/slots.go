package instance

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"syscall"
	"time"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/internal/untrusted"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node"
	"github.com/pgctl/pgctl/node/ha"
	"github.com/pgctl/pgctl/postgres/control"
)

// slotInterval is the time between rounds of replication slot maintenance.
const slotInterval = 10 * time.Second

// slotManager maintains the physical replication slots. Every instance has a slot for every other member, so that it
// retains the WAL they would need if it were promoted. Slots that are not streamed from must be advanced explicitly.
type slotManager struct {
	env
	liveStatus func(cluster string) []api.LiveStatus
	archiver   *archiver
	state      *stateStore

	// Only the ordered reconcilers use the remaining fields.
	advancedAt   time.Duration
	disconnected bool // the standby had an upstream but no WAL receiver in the last pass
}

// ensure creates the task's slots and drops those of other incarnations.
func (m *slotManager) ensure(ctx context.Context, task node.Task) error {
	var desired []model.Incarnation
	for _, member := range task.View.Members {
		if slices.Contains(task.Slots, member.Incarnation.Slot()) {
			desired = append(desired, member.Incarnation)
		}
	}

	existing, err := m.pg.Slots(ctx)
	if err != nil {
		return err
	}
	for incarnation := range existing { // drop first, in case max_replication_slots is reached
		if !slices.Contains(desired, incarnation) {
			if err := m.pg.DropSlot(ctx, incarnation); err != nil {
				return err
			}
		}
	}
	return m.pg.EnsureSlots(ctx, desired)
}

// checkUpstream handles a standby that has been unable to stream for two passes. It records why it cannot connect. The
// WAL sender of a half-open connection may also still hold its slot on the upstream.
func (m *slotManager) checkUpstream(ctx context.Context, task node.Task) error {
	observed := &task.View.Postgres
	wasDisconnected := m.disconnected
	m.disconnected = task.View.Leadership.Phase == model.Steady && observed.UpstreamAddress != "" &&
		observed.Receiver == ""
	if !wasDisconnected || !m.disconnected {
		m.recordUpstreamError("", nil)
		return nil
	}

	probe := m.pg.Upstream(observed.UpstreamAddress, task.Cluster.Status.Port, "pgctl-probe")
	err := control.CheckUpstream(ctx, probe)
	m.recordUpstreamError(observed.UpstreamAddress, err)
	if errors.Is(err, syscall.ETIMEDOUT) {
		return nil
	}

	if freed, _ := m.pg.FreeSlot(ctx, probe); freed {
		m.log.Info("terminated a stale WAL sender that held this standby's slot", "upstream", observed.UpstreamAddress)
	}
	return nil
}

func (m *slotManager) recordUpstreamError(address string, err error) {
	text := ""
	if err != nil {
		text = fmt.Sprintf("%.200s", untrusted.Line(err.Error()))
	}
	m.state.locked(func(st *protocolState) {
		st.settings.probedUpstream = address
		st.settings.upstreamError = text
		st.settings.upstreamUnreachable = control.IsUnreachable(err)
	})
}

// beginRound reports whether a round is due, and if so counts it as done.
func (m *slotManager) beginRound() bool {
	if !m.isDue(needSlots, ha.Evidence{}, m.advancedAt) {
		return false
	}
	m.advancedAt = m.now()
	return true
}

// advanceOnPrimary releases the WAL and the xmin held by the slots of cascading standbys, which stream elsewhere.
func (m *slotManager) advanceOnPrimary(ctx context.Context, task node.Task) error {
	if !m.beginRound() {
		return nil
	}

	var unused []model.Incarnation
	for _, live := range m.liveStatus(m.self.Cluster) {
		from := task.Cluster.Spec.Tags[live.Instance].From
		if from == "" || !live.Streaming || live.Timeline != task.View.Postgres.Timeline {
			continue
		}
		if from != m.self.Name {
			unused = append(unused, live.Incarnation)
		}
		if err := m.pg.AdvanceSlot(ctx, live.Incarnation, live.LSN); err != nil {
			return err
		}
	}
	return m.pg.ClearSlotXmins(ctx, unused)
}

// advanceOnStandby releases the WAL and the xmin that a standby's slots no longer need to hold.
func (m *slotManager) advanceOnStandby(ctx context.Context, task node.Task) error {
	if !m.beginRound() {
		return nil
	}
	return errors.Join(m.clearUnusedXmin(ctx, task), m.advanceToMembers(ctx, task))
}

// clearUnusedXmin clears the xmin of the slots of members that do not stream from this standby.
func (m *slotManager) clearUnusedXmin(ctx context.Context, task node.Task) error {
	var unused []model.Incarnation
	for _, member := range task.View.Members {
		isPrimary := member.Incarnation == task.View.Leadership.Primary
		downstream := task.Cluster.Spec.Tags[member.Name].From == m.self.Name && !isPrimary
		if member.Incarnation != m.self.Incarnation && !downstream {
			unused = append(unused, member.Incarnation)
		}
	}
	return m.pg.ClearSlotXmins(ctx, unused)
}

// advanceToMembers advances each slot to the position in its member's last heartbeat. The primary's slot also retains
// WAL that is not archived yet, so that this standby can archive it after a promotion.
func (m *slotManager) advanceToMembers(ctx context.Context, task node.Task) error {
	slots, err := m.pg.Slots(ctx)
	if err != nil {
		return err
	}

	for _, live := range m.liveStatus(m.self.Cluster) {
		target := min(live.LSN, task.View.Postgres.Replayed)
		l := &task.View.Leadership
		if live.Incarnation == l.Primary && l.Phase != model.Following && task.Cluster.Spec.ArchiveMode() {
			target = min(target, live.Archived)
			m.archiver.setPrimaryArchived(live.Archived)
		}

		restartLSN, ok := slots[live.Incarnation]
		if ok && target > restartLSN && task.View.Postgres.Directory == ha.ReadyDirectory {
			if err := m.pg.AdvanceSlot(ctx, live.Incarnation, target); err != nil {
				return err
			}
		}
	}
	return nil
}
