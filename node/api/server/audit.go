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
	maxDetail      = 512         // bytes
	recordPatience = time.Second // for the audit log, when the request is over
	defaultDeeds   = 200
	maxDeeds       = 10_000
)

// asking is a request whose bearer is known, in its context.
type asking struct {
	caller  model.Caller
	deed    model.Deed
	changes bool   // it belongs into the audit log
	written bool   // it is there, with the change or before the order
	order   string // what it orders of a cluster that exists; a refusal of that is an event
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
func Audited(ctx context.Context, outcome string) (model.Deed, bool) {
	a := askingOf(ctx)
	a.written = true
	deed := a.deed
	deed.Outcome = outcome
	return deed, a.changes
}

// begin makes what is known of a request. Reading is recorded only where it shows secrets.
func (s *server) begin(r *http.Request, caller model.Caller, asked route) *asking {
	secret := strings.HasSuffix(asked.path, "/password") || strings.HasSuffix(asked.path, "/snapshot")
	from, _, err := net.SplitHostPort(r.RemoteAddr)
	if err != nil {
		from = r.RemoteAddr
	}
	a := &asking{caller: caller, changes: r.Method != http.MethodGet || secret, deed: model.Deed{
		Who: caller, From: from, Host: s.Host, Did: short(r.Method + " " + strings.TrimPrefix(r.URL.EscapedPath(), api.Prefix)),
	}}
	if asked.ofCluster() {
		a.deed.Cluster = short(r.PathValue("name"))
	}
	return a
}

// remark adds to the entry what was asked for. It must not be or hold a secret.
func remark(ctx context.Context, detail any) {
	text, _ := json.Marshal(detail) // a body that was read from JSON
	askingOf(ctx).deed.Detail = short(string(text))
}

// short cuts what a stranger may have made long.
func short(text string) string { return strings.ToValidUTF8(text[:min(len(text), maxDetail)], "") }

// conclude records what was not recorded with its change: what failed, and secrets that were read.
func (s *server) conclude(w http.ResponseWriter, a *asking, err error) {
	if !a.changes || err == nil && a.written {
		return
	}
	_ = http.NewResponseController(w).Flush() // nobody waits for the log, least of all while there is no majority to write it
	a.deed.Outcome = Done
	if err != nil {
		a.deed.Outcome = string(model.CodeOf(err))
	}
	ctx, cancel := context.WithTimeout(context.Background(), recordPatience)
	defer cancel()
	if model.CodeOf(err) != model.CodeUnavailable { // then nothing can be recorded, either
		err = s.Audit.RecordDeed(ctx, a.deed, a.refusal(err)...)
	}
	if err != nil {
		s.Log.Warn("not in the audit log", "who", a.caller.Name, "from", a.deed.From, "did", a.deed.Did, "outcome", a.deed.Outcome, "error", err)
	}
}

// refusal tells those who look at a cluster later why an order came to nothing: the audit log has the code only. Whoever hung
// up, or met an error of ours, was not refused: the order may be under way.
func (a *asking) refusal(err error) []model.Event {
	if err == nil || a.order == "" || model.CodeOf(err) == model.CodeInternal {
		return nil
	}
	return []model.Event{{
		Severity: model.Info, Cluster: a.deed.Cluster, Kind: "order.refused",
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
		limit = defaultDeeds
	}
	state, err := s.state(r, "")
	if err != nil {
		return err
	}
	m := meta(state)
	return answer(w, m, api.Audit{Meta: m, Deeds: append([]model.Deed{}, state.Deeds(int(min(limit, maxDeeds)))...)})
}
