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
	Ordered = "requested" // others carry it out; when they refuse, another entry says so
)

const (
	maxDetail           = 512         // bytes
	recordTimeout       = time.Second // for the audit log, when the request is over
	defaultAuditEntries = 200
	maxAuditEntries     = 10_000
)

// requestInfo is a request whose bearer is known, in its context.
type requestInfo struct {
	caller    model.Caller
	entry     model.AuditEntry
	audited   bool   // it belongs into the audit log
	recorded  bool   // it is there, with the change or before the order
	operation string // what it orders of a cluster that exists; a refusal of that is an event
}

// requestInfoKey finds it.
type requestInfoKey struct{}

func requestInfoFrom(ctx context.Context) *requestInfo {
	if info, ok := ctx.Value(requestInfoKey{}).(*requestInfo); ok {
		return info
	}
	return &requestInfo{}
}

// CallerFrom is who asks; nobody on routes for anybody.
func CallerFrom(ctx context.Context) model.Caller { return requestInfoFrom(ctx).caller }

// Audited is the entry for the audit log of a request, for whoever makes its change: both belong into one commit, and an
// order's entry before it. What is not taken is recorded when the request is over. It is false outside of requests.
func Audited(ctx context.Context, outcome string) (model.AuditEntry, bool) {
	info := requestInfoFrom(ctx)
	info.recorded = true
	auditEntry := info.entry
	auditEntry.Outcome = outcome
	return auditEntry, info.audited
}

// newRequestInfo makes what is known of a request. Reading is recorded only where it shows secrets.
func (s *server) newRequestInfo(r *http.Request, caller model.Caller, route Route) *requestInfo {
	entry := model.AuditEntry{
		Caller: caller, From: clientAddress(r), Host: s.Host,
		Request: truncate(r.Method + " " + strings.TrimPrefix(r.URL.EscapedPath(), api.Prefix)),
	}
	if route.Scope == ScopeCluster {
		entry.Cluster = truncate(r.PathValue("name"))
	}
	return &requestInfo{caller: caller, entry: entry, audited: r.Method != http.MethodGet || route.AuditReads}
}

// clientAddress returns the IP address that r came from.
func clientAddress(r *http.Request) string {
	host, _, err := net.SplitHostPort(r.RemoteAddr)
	if err != nil {
		return r.RemoteAddr
	}
	return host
}

// SetAuditDetail adds to the entry what was asked for. It must not be or hold a secret.
func SetAuditDetail(ctx context.Context, detail any) {
	text, _ := json.Marshal(detail) // a body that was read from JSON
	requestInfoFrom(ctx).entry.Detail = truncate(string(text))
}

// truncate cuts what a stranger may have made long.
func truncate(text string) string { return strings.ToValidUTF8(text[:min(len(text), maxDetail)], "") }

// finishAudit records what was not recorded with its change: what failed, and secrets that were read.
func (s *server) finishAudit(w http.ResponseWriter, info *requestInfo, err error) {
	if !info.audited || err == nil && info.recorded {
		return
	}
	_ = http.NewResponseController(w).Flush() // nobody waits for the log, least of all while there is no majority to write it
	info.entry.Outcome = Done
	if err != nil {
		info.entry.Outcome = string(model.CodeOf(err))
	}
	ctx, cancel := context.WithTimeout(context.Background(), recordTimeout)
	defer cancel()
	if model.CodeOf(err) != model.CodeUnavailable { // then nothing can be recorded, either
		err = s.Audit.RecordAuditEntry(ctx, info.entry, info.rejectionEvents(err)...)
	}
	if err != nil {
		s.Log.Warn("not in the audit log", "who", info.caller.Name, "from", info.entry.From, "did", info.entry.Request, "outcome", info.entry.Outcome, "error", err)
	}
}

// rejectionEvents tells those who look at a cluster later why an order came to nothing: the audit log has the code only. Whoever hung
// up, or met an error of ours, was not refused: the order may be under way.
func (info *requestInfo) rejectionEvents(err error) []model.Event {
	if err == nil || info.operation == "" || model.CodeOf(err) == model.CodeInternal {
		return nil
	}
	return []model.Event{{
		Severity: model.SeverityInfo, Cluster: info.entry.Cluster, Kind: "order.refused",
		Message: truncate(info.operation + ", ordered by " + info.caller.Name + ", is refused: " + err.Error()),
	}}
}

// listAuditEntries lists the newest entries.
func (s *server) listAuditEntries(w http.ResponseWriter, r *http.Request) error {
	limit, err := parseUint(r.URL.Query().Get("limit"), "limit")
	if err != nil {
		return err
	}
	if limit == 0 {
		limit = defaultAuditEntries
	}
	state, err := s.requestedState(r, "")
	if err != nil {
		return err
	}
	m := metaOf(state)
	return WriteJSON(w, m, api.Audit{Meta: m, AuditEntries: append([]model.AuditEntry{}, state.AuditEntries(int(min(limit, maxAuditEntries)))...)})
}
