package server

import (
	"context"
	"encoding/json"
	"net"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/raftstore"
)

// Audit outcomes of successful requests. The outcome of a failed request is its error code.
const (
	outcomeDone      = "done"
	outcomeRequested = "requested" // passed to the Raft leader; a rejection adds a second entry
)

const (
	maxDetail     = 512         // bytes
	recordTimeout = time.Second // for writing an entry after the response
)

// requestInfo is stored in the context of every request.
type requestInfo struct {
	server    *server
	caller    model.Caller
	entry     model.AuditEntry
	audited   bool   // the request belongs in the audit log
	recorded  bool   // the handler has claimed the entry
	internal  bool   // see WithCaller
	operation string // see SetAuditOperation

	confirmed []string // see Confirmed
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

// claimAuditEntry returns the audit entry of the request in ctx, or false if ctx has no audited request. The
// caller must store it in the same commit as the change, or before it passes the request to the Raft leader.
// An unclaimed entry is stored after the response.
func claimAuditEntry(ctx context.Context, outcome string) (model.AuditEntry, bool) {
	info := requestInfoFrom(ctx)
	info.recorded = true
	auditEntry := info.entry
	auditEntry.Outcome = outcome
	return auditEntry, info.audited
}

// Commit applies commands atomically with the audit entry of the request in ctx, and returns the index of the change.
// It waits for the change to reach the local state, so that a client can read its own writes.
func Commit(ctx context.Context, store Store, commands ...raftstore.Command) (uint64, error) {
	if entry, ok := claimAuditEntry(ctx, outcomeDone); ok {
		commands = append(commands, raftstore.RecordAuditEntry{AuditEntry: entry})
	}
	result, err := store.Apply(ctx, commands...)
	for err == nil {
		index := store.State().Index()
		if index >= result.Index {
			break
		}
		_, err = store.Wait(ctx, index, raftstore.Everything)
	}
	return result.Index, err
}

// AuditRequest stores the audit entry of the request in ctx ahead of an action that cannot be committed with it.
func AuditRequest(ctx context.Context, store Store) (err error) {
	if entry, ok := claimAuditEntry(ctx, outcomeRequested); ok {
		_, err = store.Apply(ctx, raftstore.RecordAuditEntry{AuditEntry: entry})
	}
	return err
}

func (s *server) newRequestInfo(r *http.Request, caller model.Caller, route Route) *requestInfo {
	entry := model.AuditEntry{
		Caller: caller, From: origin(r), Host: s.Host,
		Request: truncate(r.Method + " " + strings.TrimPrefix(r.URL.EscapedPath(), api.Prefix)),
	}
	if route.Scope == ScopeCluster || route.Path == "/clusters/{name}" {
		entry.Cluster = truncate(r.PathValue("name"))
	}
	internal, isInternal := internalCallerOf(r)
	if isInternal {
		entry.From = truncate(internal.from)
	}
	confirmed := r.URL.Query()[api.ConfirmParam]
	if len(confirmed) > 0 {
		entry.Request = truncate(entry.Request + "?" + url.Values{api.ConfirmParam: confirmed}.Encode())
	}
	return &requestInfo{
		server: s, caller: caller, entry: entry, audited: audited(r, route), internal: isInternal, confirmed: confirmed,
	}
}

// ConfirmDoc describes api.ConfirmParam in Doc.Params.
const ConfirmDoc = api.ConfirmParam + ": the name of what is changed, to accept that backups may become unreadable"

// Confirmed reports whether the request in ctx has name in its parameter api.ConfirmParam.
func Confirmed(ctx context.Context, name string) bool {
	return slices.Contains(requestInfoFrom(ctx).confirmed, name)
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

// SetAuditOperation names what the request in ctx asks of an existing cluster, such as "switchover". If the request
// fails, an event of the cluster then gives the reason.
func SetAuditOperation(ctx context.Context, operation string) {
	requestInfoFrom(ctx).operation = operation
}

// SetAudited decides whether the request in ctx belongs in the audit log, for routes that may change nothing.
func SetAudited(ctx context.Context, audited bool) { requestInfoFrom(ctx).audited = audited }

// truncate limits client-supplied text to maxDetail bytes.
func truncate(text string) string { return strings.ToValidUTF8(text[:min(len(text), maxDetail)], "") }

// finishAudit records an audited request that failed or whose entry was not claimed.
func (s *server) finishAudit(w http.ResponseWriter, info *requestInfo, err error) {
	if !info.audited || info.internal || err == nil && info.recorded {
		return
	}
	// Do not make the client wait for the audit log, which blocks while Raft has no quorum.
	_ = http.NewResponseController(w).Flush()
	info.entry.Outcome = outcomeDone
	if err != nil {
		info.entry.Outcome = string(model.CodeOf(err))
	}
	ctx, cancel := context.WithTimeout(context.Background(), recordTimeout)
	defer cancel()
	if model.CodeOf(err) != model.CodeUnavailable { // otherwise this write would fail too
		commands := []raftstore.Command{raftstore.RecordAuditEntry{AuditEntry: info.entry}}
		if events := info.rejectionEvents(err); len(events) > 0 {
			commands = append(commands, raftstore.RecordEvents{Events: events})
		}
		_, err = s.Store.Apply(ctx, commands...)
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
