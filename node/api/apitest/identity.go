package apitest

import (
	"context"
	"encoding/json"
	"slices"

	"github.com/pgctl/pgctl/node/api"
	"github.com/pgctl/pgctl/node/model"
)

// CA implements server.CA.
func (w *World) CA() (string, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if value, ok := w.state.Settings["authority"]; ok {
		return string(value.Text), nil
	}
	return "", model.Errorf(model.CodeNotFound, "no host CA is configured")
}

// SetCA implements server.CA.
func (w *World) SetCA(ctx context.Context, certificate, _ string) (uint64, error) {
	return w.PutSetting(ctx, "authority", json.RawMessage(certificate), nil)
}

// ReplaceHost implements server.HostWriter.
func (w *World) ReplaceHost(context.Context, string, string) (uint64, error) {
	return w.Change(func(*Facts) {}), nil
}

// Admit implements server.Admission.
func (w *World) Admit(_ context.Context, request api.Newcomer) (api.Admission, error) {
	if err := w.injectedError(); err != nil {
		return api.Admission{}, err
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	if slices.ContainsFunc(w.state.Hosts, func(h *model.Host) bool { return h.Name == request.Name }) {
		return api.Admission{}, model.Errorf(model.CodeConflict, "host %s already exists", request.Name)
	}
	return api.Admission{
		Certificate: "host certificate", CA: "CA certificate", GossipKey: "gossip key",
		Servers: []api.HostAddress{{Name: "db-1", Address: "10.0.0.11"}},
	}, nil
}

// Revoke implements server.CA.
func (w *World) Revoke(context.Context, string) (uint64, error) {
	return w.Change(func(*Facts) {}), nil
}

// RecordAuditEntry implements server.AuditWriter. It does not advance the index, which tests compare.
func (w *World) RecordAuditEntry(_ context.Context, auditEntry model.AuditEntry, _ ...model.Event) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.state.AuditEntries = append(slices.Clone(w.state.AuditEntries), auditEntry)
	return nil
}
