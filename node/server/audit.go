package server

import (
	"context"
	"encoding/json"
	"net"
	"net/http"
	"strings"
	"time"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/model"
)

// Audit outcomes of successful requests. The outcome of a failed request is its error code.
const (
	OutcomeDone      = "done"
	OutcomeRequested = "requested" // passed to the Raft leader; a rejection adds a second entry
)

const (
	maxDetail           = 512         // bytes
	recordTimeout       = time.Second // for writing an entry after the response
	defaultAuditEntries = 200
	maxAuditEntries     = 10_000
)

// requestInfo is stored in the context of every authenticated request.
type requestInfo struct {
	caller    model.Caller
	entry     model.AuditEntry
	audited   bool   // the request belongs in the audit log
	recorded  bool   // the handler has claimed the entry
	internal  bool   // see WithCaller
	operation string // requested on an existing cluster, such as "switchover"; a rejection is recorded as an event
}

type requestInfoKey struct{}

func requestInfoFrom(ctx context.Context) *requestInfo {
	if info, ok := ctx.Value(requestInfoKey{}).(*requestInfo); ok {
		return info
	}
	return &requestInfo{}
}

// CallerFrom returns the caller of the request in ctx, or the zero Caller on an [Anonymous] route.
func CallerFrom(ctx context.Context) model.Caller { return requestInfoFrom(ctx).caller }

// ClaimAuditEntry returns the audit entry of the request in ctx, or false if ctx has no audited request. The
// caller must store it in the same commit as the change, or before it passes the request to the Raft leader.
// An unclaimed entry is stored after the response.
func ClaimAuditEntry(ctx context.Context, outcome string) (model.AuditEntry, bool) {
	info := requestInfoFrom(ctx)
	info.recorded = true
	auditEntry := info.entry
	auditEntry.Outcome = outcome
	return auditEntry, info.audited
}

func (s *server) newRequestInfo(r *http.Request, caller model.Caller, route Route) *requestInfo {
	entry := model.AuditEntry{
		Caller: caller, From: origin(r), Host: s.Host,
		Request: truncate(r.Method + " " + strings.TrimPrefix(r.URL.EscapedPath(), api.Prefix)),
	}
	if route.Scope == ScopeCluster {
		entry.Cluster = truncate(r.PathValue("name"))
	}
	internal, isInternal := internalCallerOf(r)
	if isInternal {
		entry.From = truncate(internal.from)
	}
	return &requestInfo{caller: caller, entry: entry, audited: audited(r, route), internal: isInternal}
}

// audited reports whether r belongs in the audit log.
func audited(r *http.Request, route Route) bool {
	return r.Method != http.MethodGet && !route.ReadOnly || route.AuditReads
}

// clientAddress returns the IP address that r came from.
func clientAddress(r *http.Request) string {
	host, _, err := net.SplitHostPort(r.RemoteAddr)
	if err != nil {
		return r.RemoteAddr
	}
	return host
}

// SetAuditDetail adds detail, as JSON, to the audit entry of the request in ctx. It must not contain secrets.
func SetAuditDetail(ctx context.Context, detail any) {
	text, _ := json.Marshal(detail) // detail was decoded from JSON
	requestInfoFrom(ctx).entry.Detail = truncate(string(text))
}

// SetAuditCluster names the cluster in the audit entry of the request in ctx, for routes without [ScopeCluster].
func SetAuditCluster(ctx context.Context, cluster string) {
	requestInfoFrom(ctx).entry.Cluster = cluster
}

// truncate limits client-supplied text to maxDetail bytes.
func truncate(text string) string { return strings.ToValidUTF8(text[:min(len(text), maxDetail)], "") }

// finishAudit records an audited request that failed or whose entry was not claimed.
func (s *server) finishAudit(w http.ResponseWriter, info *requestInfo, err error) {
	if !info.audited || info.internal || err == nil && info.recorded {
		return
	}
	// Do not make the client wait for the audit log, which blocks while Raft has no quorum.
	_ = http.NewResponseController(w).Flush()
	info.entry.Outcome = OutcomeDone
	if err != nil {
		info.entry.Outcome = string(model.CodeOf(err))
	}
	ctx, cancel := context.WithTimeout(context.Background(), recordTimeout)
	defer cancel()
	if model.CodeOf(err) != model.CodeUnavailable { // otherwise this write would fail too
		err = s.Audit.RecordAuditEntry(ctx, info.entry, info.rejectionEvents(err)...)
	}
	if err != nil {
		s.Log.Warn("failed to write audit entry", "caller", info.caller.Name, "from", info.entry.From,
			"request", info.entry.Request, "outcome", info.entry.Outcome, "error", err)
	}
}

// rejectionEvents returns an event with the reason why a cluster operation was rejected; the audit log has
// only the error code. A disconnect or an internal error is not a rejection, since the operation may be in
// progress.
func (info *requestInfo) rejectionEvents(err error) []model.Event {
	if err == nil || info.operation == "" || model.CodeOf(err) == model.CodeInternal {
		return nil
	}
	return []model.Event{{
		Severity: model.SeverityInfo, Cluster: info.entry.Cluster, Kind: "request.refused",
		Message: truncate(info.operation + " requested by " + info.caller.Name + " was refused: " + err.Error()),
	}}
}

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
	entries := append([]model.AuditEntry{}, state.AuditEntries(int(min(limit, maxAuditEntries)))...)
	return WriteJSON(w, m, api.AuditLog{Meta: m, Entries: entries})
}
