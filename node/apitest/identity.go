package apitest

import (
	"context"
	"encoding/json"
	"slices"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/model"
)

// CA implements server.CA.
func (b *Backend) CA() (string, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if value, ok := b.state.Settings["authority"]; ok {
		return string(value.Text), nil
	}
	return "", model.Errorf(model.CodeNotFound, "no host CA is configured")
}

// SetCA implements server.CA.
func (b *Backend) SetCA(ctx context.Context, certificate, _ string) (uint64, error) {
	return b.PutSetting(ctx, "authority", json.RawMessage(certificate), nil)
}

// ReplaceHost implements server.HostWriter.
func (b *Backend) ReplaceHost(context.Context, string, string) (uint64, error) {
	return b.Update(func(*State) {}), nil
}

// Admit implements server.HostWriter.
func (b *Backend) Admit(_ context.Context, request api.JoinRequest) (api.JoinResponse, error) {
	if err := b.injectedError(); err != nil {
		return api.JoinResponse{}, err
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	if slices.ContainsFunc(b.state.Hosts, func(h *model.Host) bool { return h.Name == request.Name }) {
		return api.JoinResponse{}, model.Errorf(model.CodeConflict, "host %s already exists", request.Name)
	}
	return api.JoinResponse{
		Certificate: "host certificate", CA: "CA certificate", GossipKey: "gossip key",
		Servers: []api.HostAddress{{Name: "db-1", Address: "10.0.0.11"}},
	}, nil
}

// Revoke implements server.CA.
func (b *Backend) Revoke(context.Context, string) (uint64, error) {
	return b.Update(func(*State) {}), nil
}

// RecordAuditEntry implements server.AuditWriter. It does not advance the index, which tests compare.
func (b *Backend) RecordAuditEntry(_ context.Context, auditEntry model.AuditEntry, _ ...model.Event) error {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.state.AuditEntries = append(slices.Clone(b.state.AuditEntries), auditEntry)
	return nil
}
