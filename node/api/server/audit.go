package server

import (
	"context"
	"encoding/json"
	"net"
	"net/http"
	"strings"
	"time"

	"github.com/pgctl/pgctl/node/api"
	"github.com/pgctl/pgctl/node/model"
)

// What became of a request that did not fail; else the audit log has the code of the error.
const (
	Done    = "done"
	Ordered = "ordered" // others carry it out; when they refuse, another entry says so
)

const (
	maxDetail           = 512         // bytes
	recordTimeout       = time.Second // for the audit log, when the request is over
	defaultAuditEntries = 200
	maxAuditEntries     = 10_000
)

// asking is a request whose bearer is known, in its context.
type asking struct {
	caller     model.Caller
	auditEntry model.AuditEntry
	changes    bool   // it belongs into the audit log
	written    bool   // it is there, with the change or before the order
	order      string // what it orders of a cluster that exists; a refusal of that is an event
}

// askingKey finds it.
type askingKey struct{}

func askingOf(ctx context.Context) *asking {
	if a, ok := ctx.Value(askingKey{}).(*asking); ok {
		return a
	}
	return &asking{}
}

// callerOf is who asks; nobody on routes for anybody.
func callerOf(ctx context.Context) model.Caller { return askingOf(ctx).caller }

// Audited is the entry for the audit log of a request, for whoever makes its change: both belong into one commit, and an
// order's entry before it. What is not taken is recorded when the request is over. It is false outside of requests.
func Audited(ctx context.Context, outcome string) (model.AuditEntry, bool) {
	a := askingOf(ctx)
	a.written = true
	auditEntry := a.auditEntry
	auditEntry.Outcome = outcome
	return auditEntry, a.changes
}

// begin makes what is known of a request. Reading is recorded only where it shows secrets.
func (s *server) begin(r *http.Request, caller model.Caller, asked route) *asking {
	secret := strings.HasSuffix(asked.path, "/password") || strings.HasSuffix(asked.path, "/snapshot")
	from, _, err := net.SplitHostPort(r.RemoteAddr)
	if err != nil {
		from = r.RemoteAddr
	}
	a := &asking{caller: caller, changes: r.Method != http.MethodGet || secret, auditEntry: model.AuditEntry{
		Caller: caller, From: from, Host: s.Host, Request: short(r.Method + " " + strings.TrimPrefix(r.URL.EscapedPath(), api.Prefix)),
	}}
	if asked.ofCluster() {
		a.auditEntry.Cluster = short(r.PathValue("name"))
	}
	return a
}

// remark adds to the entry what was asked for. It must not be or hold a secret.
func remark(ctx context.Context, detail any) {
	text, _ := json.Marshal(detail) // a body that was read from JSON
	askingOf(ctx).auditEntry.Detail = short(string(text))
}

// short cuts what a stranger may have made long.
func short(text string) string { return strings.ToValidUTF8(text[:min(len(text), maxDetail)], "") }

// conclude records what was not recorded with its change: what failed, and secrets that were read.
func (s *server) conclude(w http.ResponseWriter, a *asking, err error) {
	if !a.changes || err == nil && a.written {
		return
	}
	_ = http.NewResponseController(w).Flush() // nobody waits for the log, least of all while there is no majority to write it
	a.auditEntry.Outcome = Done
	if err != nil {
		a.auditEntry.Outcome = string(model.CodeOf(err))
	}
	ctx, cancel := context.WithTimeout(context.Background(), recordTimeout)
	defer cancel()
	if model.CodeOf(err) != model.CodeUnavailable { // then nothing can be recorded, either
		err = s.Audit.RecordAuditEntry(ctx, a.auditEntry, a.refusal(err)...)
	}
	if err != nil {
		s.Log.Warn("not in the audit log", "who", a.caller.Name, "from", a.auditEntry.From, "did", a.auditEntry.Request, "outcome", a.auditEntry.Outcome, "error", err)
	}
}

// refusal tells those who look at a cluster later why an order came to nothing: the audit log has the code only. Whoever hung
// up, or met an error of ours, was not refused: the order may be under way.
func (a *asking) refusal(err error) []model.Event {
	if err == nil || a.order == "" || model.CodeOf(err) == model.CodeInternal {
		return nil
	}
	return []model.Event{{
		Severity: model.SeverityInfo, Cluster: a.auditEntry.Cluster, Kind: "order.refused",
		Message: short(a.order + ", ordered by " + a.caller.Name + ", is refused: " + err.Error()),
	}}
}

// audit lists the newest entries.
func (s *server) audit(w http.ResponseWriter, r *http.Request) error {
	limit, err := number(r.URL.Query().Get("limit"), "limit")
	if err != nil {
		return err
	}
	if limit == 0 {
		limit = defaultAuditEntries
	}
	state, err := s.state(r, "")
	if err != nil {
		return err
	}
	m := meta(state)
	return answer(w, m, api.Audit{Meta: m, AuditEntries: append([]model.AuditEntry{}, state.AuditEntries(int(min(limit, maxAuditEntries)))...)})
}
