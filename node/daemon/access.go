package daemon

import (
	"context"
	"crypto/x509"

	"github.com/pgctl/pgctl/node/api/server"
	"github.com/pgctl/pgctl/node/model"
	"github.com/pgctl/pgctl/provision/pki"
	"github.com/pgctl/pgctl/raftstore"
)

// bearer says who the bearer of a certificate is to the API. Operators' certificates are from before there were roles:
// they are good for everything.
func (d *daemon) bearer(c *x509.Certificate) (model.Caller, bool) {
	if d.revoked(c) { // since the connection began
		return model.Caller{}, false
	}
	role, name := pki.Subject(c)
	caller := model.Caller{Name: name}
	switch {
	case role == pki.Operator:
		caller.Role = model.Admin
	case role.Host():
		caller.Role = model.Operator
	case role == pki.Client:
		caller.Role = model.Viewer
	}
	return caller, caller.Role != ""
}

// audited adds the entry for the audit log to a change that the API asked for: the store has both or neither.
func audited(ctx context.Context, outcome string, commands ...raftstore.Command) []raftstore.Command {
	if auditEntry, ok := server.Audited(ctx, outcome); ok {
		commands = append(commands, raftstore.RecordAuditEntry{AuditEntry: auditEntry})
	}
	return commands
}

// announce records an order before others are asked to carry it out.
func (a apiDaemon) announce(ctx context.Context) error {
	commands := audited(ctx, server.Ordered)
	if len(commands) == 0 {
		return nil
	}
	_, err := a.store.Apply(ctx, commands...)
	return err
}

// RecordAuditEntry writes what was not written with a change.
func (a apiDaemon) RecordAuditEntry(ctx context.Context, auditEntry model.AuditEntry, events ...model.Event) error {
	commands := []raftstore.Command{raftstore.RecordAuditEntry{AuditEntry: auditEntry}}
	if len(events) > 0 {
		commands = append(commands, raftstore.RecordEvents{Events: events})
	}
	_, err := a.store.Apply(ctx, commands...)
	return err
}
