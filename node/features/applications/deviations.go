package applications

import (
	"context"
	"net/http"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/internal/redact"
	"github.com/pgctl/pgctl/manifest"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/features/teams"
	"github.com/pgctl/pgctl/node/server"
	"github.com/pgctl/pgctl/postgres/control"
	"github.com/pgctl/pgctl/postgres/session"
)

const maxFacts = 2000 // of each kind

// overridesSQL returns sqlSettings. Those of ALTER SYSTEM have neither a role nor a database, as has ALTER ROLE ALL.
const overridesSQL = `select rolname "role", datname "database", lower(split_part(s, '=', 1)) "name",
			left(substr(s, strpos(s, '=') + 1), 200) "value", false "system"
		from pg_db_role_setting left join pg_roles r on r.oid = setrole left join pg_database d on d.oid = setdatabase,
			unnest(setconfig) s where coalesce(rolname, '') !~ '^pgctl($|_)'
	union all select null, null, lower(name), left(setting, 200), true from pg_file_settings
		where sourcefile like '%/postgresql.auto.conf'
	order by 1, 2, 3 limit $1`

// sqlFacts is what a primary has that SQL can have made. The roles and databases lack their details.
type sqlFacts struct {
	Roles     []api.RoleInfo     `json:"roles"`
	Databases []api.DatabaseInfo `json:"databases"`
	Settings  []sqlSetting       `json:"settings"`
}

type sqlSetting struct {
	Role     string `json:"role"`
	Database string `json:"database"`
	System   bool   `json:"system"`
	Name     string `json:"name"`
	Value    string `json:"value"`
}

func (s service) deviationsRoute() server.Route {
	return server.Route{
		Method: "GET", Path: "/clusters/{name}/deviations", Role: model.Viewer, Scope: server.ScopeCluster, OnServer: true,
		Doc: server.Doc{
			ID: "getDeviations", Summary: "List how a cluster differs from its class and its manifest, also through SQL",
			Response: api.Deviations{},
		},
		Handler: func(w http.ResponseWriter, r *http.Request) error {
			view, c, err := server.ReadCluster(r)
			if err != nil {
				return err
			}

			ctx, cancel := context.WithTimeout(r.Context(), inventoryTimeout)
			defer cancel()
			var facts sqlFacts
			if err := s.askPrimary(ctx, view.State, c, methodFacts, c.Name, &facts); err != nil {
				return err
			}
			w.Header().Set("Cache-Control", "no-store")
			return server.WriteJSON(w, view.Meta, deviations(c, facts, teams.NewDeps(s.Env).Sources(r.Context(), c)))
		},
	}
}

func (s service) serveFacts(ctx context.Context, _, cluster string) (out sqlFacts, err error) {
	ctx, cancel := context.WithTimeout(ctx, inventoryTimeout)
	defer cancel()

	err = s.withPrimary(ctx, s.lists, cluster, func(_ *control.Handle, conn *pgx.Conn) (err error) {
		out.Roles, err = session.JSONRows[api.RoleInfo](ctx, conn, rolesSQL, maxFacts+1, "")
		if err != nil {
			return err
		}
		out.Databases, err = session.JSONRows[api.DatabaseInfo](ctx, conn, databasesSQL, maxFacts+1, "")
		if err != nil {
			return err
		}
		out.Settings, err = session.JSONRows[sqlSetting](ctx, conn, overridesSQL, maxFacts+1)
		return err
	})
	return out, err
}

// deviations takes the roles that pgctl keeps in sources.
func deviations(c *model.Cluster, facts sqlFacts, sources map[string]api.ObjectSource) api.Deviations {
	out := api.Deviations{
		Cluster: c.Name, Deviations: []api.Deviation{},
		Truncated: max(len(facts.Roles), len(facts.Databases), len(facts.Settings)) > maxFacts,
	}
	add := func(source api.ObjectSource, subject, value, declared string) {
		d := api.Deviation{Source: source, Subject: subject, Value: value, Declared: declared}
		out.Deviations = append(out.Deviations, d)
	}

	for _, o := range manifest.Origins(c) {
		if o.Overrides != "" && o.Overrides != o.Value && o.Path != model.AddedHBAField { // whose lines only add
			add(api.SourceManifest, o.Path, o.Value, o.Overrides)
		}
	}
	for _, r := range facts.Roles {
		if sourceOfRole(&r, &c.Spec, sources) == api.SourceSQL {
			add(api.SourceSQL, "role "+r.Name, strings.Join(append(r.Attributes, r.MemberOf...), ", "), "")
		}
	}
	for _, d := range facts.Databases {
		addSources(&d, &c.Spec)
		if d.Source == api.SourceSQL {
			add(api.SourceSQL, "database "+d.Name, "owned by "+d.Owner, "")
		}
	}

	for _, s := range facts.Settings {
		declared := valueOf(c.Spec.Parameters, s.Name)
		isOfAPerson := sources[s.Role] == api.SourceTeam || sources[s.Role] == api.SourceInfrastructure
		if s.System || (declared != "" && !s.isDeclared(&c.Spec) && !isOfAPerson) {
			add(api.SourceSQL, s.subject(), redact.Parameter(s.Name, s.Value), redact.Parameter(s.Name, declared))
		}
	}
	return out
}

// valueOf looks a parameter up as PostgreSQL does, in any case. It returns "" if there is none.
func valueOf(parameters map[string]string, name string) string {
	for other, value := range parameters {
		if strings.EqualFold(other, name) {
			return value
		}
	}
	return ""
}

// isDeclared reports whether the manifest has the setting. pgctl then keeps its value.
func (s sqlSetting) isDeclared(spec *model.ClusterSpec) bool {
	ofRole := valueOf(spec.RoleOptions[s.Role].Settings, s.Name)
	ofDatabase := valueOf(spec.DatabaseOptions[s.Database].Settings, s.Name)
	return (s.Database == "" && ofRole != "") || (s.Role == "" && ofDatabase != "")
}

func (s sqlSetting) subject() string {
	switch {
	case s.System:
		return "ALTER SYSTEM: " + s.Name
	case s.Role != "" && s.Database != "":
		return "role " + s.Role + " in " + s.Database + ": " + s.Name
	case s.Role != "":
		return "role " + s.Role + ": " + s.Name
	case s.Database != "":
		return "database " + s.Database + ": " + s.Name
	}
	return "all roles: " + s.Name
}
