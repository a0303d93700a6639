package instance

import (
	"context"
	"slices"
	"sync/atomic"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node"
	"github.com/pgctl/pgctl/node/ha"
	"github.com/pgctl/pgctl/postgres/control"
)

const (
	reservedSenders = 4 // WAL senders kept free for members that reconnect or take a base backup
	safeSenderCount = 6 // leaves reservedSenders free even with the lowest max_wal_senders allowed
)

// senderMonitor terminates WAL senders that impersonate cluster members or crowd them out.
type senderMonitor struct {
	env
	count    atomic.Int64                   // WAL senders at the last observation
	impostor atomic.Pointer[control.Sender] // last impostor terminated and not yet reported
}

// overtaken returns ha.PostgresStatus.Overtaken. rule is the last one that the instance has written, or nil.
func (m *senderMonitor) overtaken(ctx context.Context, seen *control.Observation, rule *ha.RuleVersion) bool {
	if rule == nil || seen.InRecovery {
		return false
	}

	var confirmed model.LSN
	for _, s := range memberSenders(*seen) {
		if s.Epoch == rule.Epoch { // others may have diverged
			confirmed = max(confirmed, s.Flushed)
		}
	}
	if confirmed <= seen.End.LSN {
		return false
	}

	// The observation has read the primary's position first. On error the next one tries again.
	_, flushed, err := m.pg.WALPositions(ctx)
	return err == nil && confirmed > flushed
}

// terminateImpostors terminates WAL senders that use a member's application_name with another role or without its
// slot. PostgreSQL would count their acknowledgements, so this is part of every observation.
func (m *senderMonitor) terminateImpostors(ctx context.Context, senders []control.Sender) {
	suspects := slices.DeleteFunc(slices.Clone(senders), func(s control.Sender) bool { return !s.Impostor() })
	if len(suspects) == 0 {
		return
	}

	// Check twice, because a member that is disconnecting releases its slot first. On error the next call retries.
	seen, _ := m.pg.Observe(ctx)
	for _, sender := range seen.Senders {
		suspected := slices.ContainsFunc(suspects, func(s control.Sender) bool { return s.PID == sender.PID })
		if !sender.Impostor() || !suspected {
			continue
		}
		if _, err := m.pg.TerminateSender(ctx, sender); err != nil {
			m.log.Warn("failed to terminate WAL sender using a member's application_name; will retry", "error", err)
			continue
		}
		m.impostor.Store(&sender)
	}
}

// reportImpostor records an event for the last impostor terminated since the previous call.
func (m *senderMonitor) reportImpostor(context.Context, node.Task) error {
	if sender := m.impostor.Swap(nil); sender != nil {
		m.eventf(model.SeverityWarning, model.EventSenderTerminated,
			"terminated a WAL sender using a member's application_name %s (client %q, role %s)",
			sender.Name, sender.Address, sender.Role)
	}
	return nil
}

// reserveForMembers terminates WAL senders of non-members when fewer than reservedSenders are free.
func (m *senderMonitor) reserveForMembers(ctx context.Context, _ node.Task) error {
	if m.count.Load() <= safeSenderCount {
		return nil
	}
	terminated, err := m.pg.EnsureSenderCapacity(ctx, reservedSenders)
	if terminated > 0 {
		m.eventf(model.SeverityWarning, model.EventSenderTerminated,
			"terminated the %d newest WAL senders to leave room for cluster members; raise max_wal_senders", terminated)
	}
	return err
}
