// Package headroom reports that connections, transaction IDs or memory run out, and ends the sessions that hold them.
// The agents and poolers do the measuring; see [model.Shortages]. It also warns of the transactions that hold
// others up, which the sampler finds; see [model.Blockers].
package headroom

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/internal/dryrun"
	"github.com/pgctl/pgctl/internal/untrusted"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/feature"
	"github.com/pgctl/pgctl/node/forward"
	"github.com/pgctl/pgctl/node/health"
	"github.com/pgctl/pgctl/node/server"
	"github.com/pgctl/pgctl/postgres/control"
)

// New returns the feature.
func New(env feature.Env) feature.Feature {
	return feature.Feature{
		Health:  []health.Rules{healthRules()},
		Details: []feature.DetailsFunc{handlers{env}.addBlockers},
		InstanceRoutes: []forward.Route{{
			Method: http.MethodPost, Path: "/sessions/terminate", Role: model.Operator, Handler: handlers{env}.terminate,
			Doc: server.Doc{
				ID: "terminateSessions", Summary: "Terminate the client sessions that match a filter",
				Description: "Needs no free connection. At least one field must be set.",
				Request:     model.SessionFilter{}, Response: api.ChangeResult{},
				Params: []string{server.DryRunDoc},
			},
		}},
	}
}

type handlers struct{ feature.Env }

func (h handlers) addBlockers(i model.Instance, _ bool, details *model.InstanceDetails) {
	if h.Sampler != nil {
		details.Blockers = h.Sampler.Blockers(i.Name)
	}
}

func (h handlers) terminate(w http.ResponseWriter, r *http.Request, instance model.Instance) error {
	var filter model.SessionFilter
	if err := server.ReadJSON(r, &filter); err != nil {
		return err
	}
	if filter.XminAge < 0 {
		return model.Invalid("xminAge", "must not be negative")
	}
	if filter == (model.SessionFilter{}) {
		return model.Errorf(model.CodeInvalid, "no sessions are selected").WithHint("name a user, a database or a PID")
	}

	pg, err := h.Handle(instance)
	if err != nil {
		return err
	}
	sessions, err := terminateClients(r.Context(), pg, filter)
	if err != nil {
		return model.Errorf(model.CodeUnavailable, "cannot terminate sessions of %s: %w", instance.Name, err)
	}

	message := fmt.Sprintf("sessions terminated on %s: %d", instance.Name, len(sessions))
	if len(sessions) == 0 || dryrun.Is(r.Context()) {
		out := api.ChangeResult{Changed: len(sessions) > 0, Message: message, Plan: sessions}
		return server.WriteResult(w, r, h.Store.State().Index(), out)
	}

	selection, err := json.Marshal(filter) // the audit log has only the path
	if err != nil {
		return err
	}
	h.RecordEvent(model.Event{
		Severity: model.SeverityInfo,
		Cluster:  instance.Cluster,
		Instance: instance.Name,
		Host:     instance.Host,
		Kind:     model.EventSessionsTerminated,
		Message:  fmt.Sprintf("%s, selected by %.300s", message, selection),
	})
	return server.WriteChanged(w, h.Store.State().Index(), message)
}

// terminateClients signals the client sessions that match f to exit, and describes each. It spares those of
// pgctl, and works even if max_connections is used up. A dry run signals none.
func terminateClients(ctx context.Context, pg *control.Handle, f model.SessionFilter) (sessions []string, err error) {
	conn, err := pg.Open(ctx, "pgctl-probe", "postgres", nil)
	if err != nil {
		return nil, err
	}
	defer conn.Close(ctx)

	err = conn.QueryRow(ctx, `select array_agg(format('PID %s: role %s, database %s, %s', pid, usename, datname, state))
			filter (where case when $6::bool then true else pg_terminate_backend(pid) end)
		from pg_stat_activity
		where backend_type = 'client backend' and `+control.ClientFilterSQL+`
			and $1::text in ('', usename::text) and $2::text in ('', datname::text) and $3::bigint in (0, pid)
			and (not $4::bool or state = 'idle') and greatest(age(backend_xid), age(backend_xmin), 0) >= $5::bigint`,
		f.User, f.Database, f.PID, f.Idle, f.XminAge, dryrun.Is(ctx)).Scan(&sessions)
	for i := range sessions {
		sessions[i] = untrusted.Line(sessions[i])
	}
	return sessions, err
}
