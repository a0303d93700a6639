package backend

import (
	"context"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/server"
	"github.com/pgctl/pgctl/raftstore"
)

// withAudit appends the request's audit entry to commands, so that the store applies both or neither.
func withAudit(ctx context.Context, outcome string, commands ...raftstore.Command) []raftstore.Command {
	if entry, ok := server.ClaimAuditEntry(ctx, outcome); ok {
		commands = append(commands, raftstore.RecordAuditEntry{AuditEntry: entry})
	}
	return commands
}

// auditRequest records the request's audit entry ahead of an action that cannot be committed together with it.
func auditRequest(ctx context.Context, store *raftstore.Store) error {
	commands := withAudit(ctx, server.OutcomeRequested)
	if len(commands) == 0 {
		return nil
	}
	_, err := store.Apply(ctx, commands...)
	return err
}

// auditLog implements [server.AuditWriter].
type auditLog struct{ store *raftstore.Store }

func (a *auditLog) RecordAuditEntry(ctx context.Context, entry model.AuditEntry, events ...model.Event) error {
	commands := []raftstore.Command{raftstore.RecordAuditEntry{AuditEntry: entry}}
	if len(events) > 0 {
		commands = append(commands, raftstore.RecordEvents{Events: events})
	}
	_, err := a.store.Apply(ctx, commands...)
	return err
}
