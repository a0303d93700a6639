package apitest

import (
	"context"
	"encoding/json"
	"slices"

	"github.com/pgctl/pgctl/node/api"
	"github.com/pgctl/pgctl/node/model"
)

// CA implements server.CA.
func (b *World) CA() (string, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if value, ok := b.state.Settings["authority"]; ok {
		return string(value.Text), nil
	}
	return "", model.Errorf(model.CodeNotFound, "no host CA is configured")
}

// SetCA implements server.CA.
func (b *World) SetCA(ctx context.Context, certificate, _ string) (uint64, error) {
	return b.PutSetting(ctx, "authority", json.RawMessage(certificate), nil)
}

// ReplaceHost implements server.HostWriter.
func (b *World) ReplaceHost(context.Context, string, string) (uint64, error) {
	return b.Change(func(*Facts) {}), nil
}

// Admit implements server.HostWriter.
func (b *World) Admit(_ context.Context, request api.Newcomer) (api.Admission, error) {
	if err := b.injectedError(); err != nil {
		return api.Admission{}, err
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	if slices.ContainsFunc(b.state.Hosts, func(h *model.Host) bool { return h.Name == request.Name }) {
		return api.Admission{}, model.Errorf(model.CodeConflict, "host %s already exists", request.Name)
	}
	return api.Admission{
		Certificate: "host certificate", CA: "CA certificate", GossipKey: "gossip key",
		Servers: []api.HostAddress{{Name: "db-1", Address: "10.0.0.11"}},
	}, nil
}

// Revoke implements server.CA.
func (b *World) Revoke(context.Context, string) (uint64, error) {
	return b.Change(func(*Facts) {}), nil
}

// RecordAuditEntry implements server.AuditWriter. It does not advance the index, which tests compare.
func (b *World) RecordAuditEntry(_ context.Context, auditEntry model.AuditEntry, _ ...model.Event) error {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.state.AuditEntries = append(slices.Clone(b.state.AuditEntries), auditEntry)
	return nil
}
