package applications

import (
	"context"
	"encoding/json"
	"iter"
	"slices"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/internal/redact"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/peer"
	"github.com/pgctl/pgctl/postgres/control"
	"github.com/pgctl/pgctl/postgres/roles"
	"github.com/pgctl/pgctl/postgres/session"
)

// The limits of one api.InventoryPage.
const (
	maxDatabases = 200
	maxRoles     = 1000
	// maxDetails bounds the JSON of the extensions and access of all databases.
	maxDetails = peer.BodyLimit / 2
)

type inventory struct {
	Databases api.Databases `json:"databases"`
	Roles     api.Roles     `json:"roles"`
}

// The columns of these queries are named like the JSON keys of their results.
const (
	databasesSQL = `select datname "name", pg_get_userbyid(datdba) "owner",
			(` + roles.SettingsSQL + ` where setrole = 0 and setdatabase = d.oid) settings
		from pg_database d where not datistemplate and datname > $2::name order by 1 limit $1`

	rolesSQL = `select rolname "name", nullif(rolconnlimit, -1) "connectionLimit",
			array(select attribute from (values ('LOGIN', rolcanlogin), ('SUPERUSER', rolsuper), ('CREATEDB', rolcreatedb),
				('CREATEROLE', rolcreaterole), ('REPLICATION', rolreplication), ('BYPASSRLS', rolbypassrls),
				('NOINHERIT', not rolinherit)) v (attribute, has) where has) attributes,
			array(select distinct pg_get_userbyid(roleid) from pg_auth_members where member = r.oid order by 1) "memberOf",
			(` + roles.SettingsSQL + ` where setrole = r.oid and setdatabase = 0) settings
		from pg_roles r where rolname !~ '^pg(_|ctl$|ctl_)' and rolname > $2::name order by 1 limit $1`

	extensionsSQL = `select extname "name", extversion "version", nspname "schema"
		from pg_extension join pg_namespace n on n.oid = extnamespace where extname <> 'plpgsql' order by 1`

	// accessSQL asks about one table of each set with the same privileges. While there is none, it goes by the default
	// privileges. It covers the roles after $1, up to $2.
	accessSQL = `with tables as (select min(oid) oid, relnamespace from (` + roles.ApplicationRelationsSQL + `) c
			where relkind <> 'S' group by relnamespace, relowner, relacl::text),
		logins as (select oid, rolname from pg_roles where rolcanlogin and not rolsuper and rolname !~ '^pgctl($|_)'
			and has_database_privilege(oid, current_database(), 'connect')
			and rolname > $1::name and rolname <= $2::name),
		rights as (
			select l.oid, usable and has_table_privilege(l.oid, t.oid, 'select') reads,
					usable and has_table_privilege(l.oid, t.oid, 'insert, update, delete') writes
				from logins l, tables t, has_schema_privilege(l.oid, relnamespace, 'usage') usable
			union all select l.oid, bool_or(privilege_type = 'SELECT'), bool_or(privilege_type = 'INSERT')
				from logins l, pg_default_acl, aclexplode(defaclacl)
				where defaclobjtype = 'r' and grantee <> defaclrole and not exists (table tables)
					and (grantee = 0 or pg_has_role(l.oid, nullif(grantee, 0), 'usage'))
				group by 1)
		select rolname "role", current_database() "database",
			case when owns then 'owner' when bool_or(writes) then 'write' else 'read' end "level",
			not owns and not case when bool_or(writes) then bool_and(writes) else bool_and(reads) end "partial"
		from logins l left join rights using (oid),
			pg_has_role(l.oid, (select datdba from pg_database where datname = current_database()), 'usage') owns
		group by rolname, owns having owns or bool_or(reads or writes) order by 1`
)

type inventoryRequest struct {
	Cluster string            `json:"cluster"`
	Page    api.InventoryPage `json:"page"`
}

func (s service) serveInventory(ctx context.Context, _ string, r inventoryRequest) (out inventory, err error) {
	ctx, cancel := context.WithTimeout(ctx, inventoryTimeout)
	defer cancel()

	err = s.withPrimary(ctx, s.lists, r.Cluster, func(pg *control.Handle, conn *pgx.Conn) (err error) {
		out, err = readInventory(ctx, pg, conn, r.Page)
		return err
	})
	return out, err
}

func readInventory(
	ctx context.Context, pg *control.Handle, conn *pgx.Conn, page api.InventoryPage,
) (out inventory, err error) {
	databases, err := session.JSONRows[api.DatabaseInfo](ctx, conn, databasesSQL, maxDatabases+1, page.AfterDatabase)
	if err != nil {
		return out, err
	}
	all, err := session.JSONRows[api.RoleInfo](ctx, conn, rolesSQL, maxRoles+1, page.AfterRole)
	if err != nil {
		return out, err
	}

	out.Databases.Databases = databases[:min(len(databases), maxDatabases)]
	out.Roles.Roles = all[:min(len(all), maxRoles)]
	lastRole := page.AfterRole
	if len(all) > 0 {
		lastRole = out.Roles.Roles[len(out.Roles.Roles)-1].Name
	}

	switch {
	case len(all) > maxRoles:
		out.continueAt(api.InventoryPage{AfterDatabase: page.AfterDatabase, AfterRole: lastRole})
	case len(databases) > maxDatabases:
		out.continueAt(api.InventoryPage{AfterDatabase: databases[maxDatabases-1].Name})
	}

	// What has been read by then still reaches the caller.
	deadline, _ := ctx.Deadline()
	ctx, cancel := context.WithTimeout(ctx, min(timeFor(len(databases)), time.Until(deadline)-time.Second))
	defer cancel()
	examine(ctx, out.Databases.Databases, firstTurn, func(ctx context.Context, d *api.DatabaseInfo) error {
		return withSession(ctx, pg, d.Name, func(conn *pgx.Conn) error {
			return readDetails(ctx, conn, d, page.AfterRole, lastRole)
		})
	})

	room := maxDetails
	for n := range out.Databases.Databases {
		d := &out.Databases.Databases[n]
		text, _ := json.Marshal(d) // it has just been decoded
		room -= len(text)
		if room < 0 {
			*d = api.DatabaseInfo{Name: d.Name, Owner: d.Owner, Problem: "the list is too long for its details"}
		}
	}
	return out, nil
}

func (i *inventory) continueAt(next api.InventoryPage) {
	i.Databases.Truncated, i.Databases.Next = true, &next
	i.Roles.Truncated, i.Roles.Next = true, &next
}

// readDetails completes d, with the access of the roles after afterRole, up to lastRole.
func readDetails(ctx context.Context, conn *pgx.Conn, d *api.DatabaseInfo, afterRole, lastRole string) (err error) {
	d.Extensions, err = session.JSONRows[api.ExtensionInfo](ctx, conn, extensionsSQL)
	if err != nil {
		return err
	}
	d.Access, err = session.JSONRows[api.RoleAccess](ctx, conn, accessSQL, afterRole, lastRole)
	if err != nil {
		return err
	}
	return conn.QueryRow(ctx, "select pg_database_size(current_database())").Scan(&d.SizeBytes)
}

// complete adds what the primary does not know, and hides secrets. sources has the roles that pgctl keeps, and recent
// has the most recent client first, unless clientsErr says why they are unknown.
func (i *inventory) complete(
	c *model.Cluster, sources map[string]api.ObjectSource, recent []api.Client, clientsErr error,
) {
	i.Databases.Cluster = c.Name
	i.Roles.Cluster = c.Name
	i.Roles.Unexamined = i.Databases.Unexamined()
	if clientsErr != nil {
		i.Databases.ClientsProblem = model.Message(clientsErr)
		i.Roles.ClientsProblem = model.Message(clientsErr)
	}

	lastClient := func(matches func(api.Client) bool) *api.Client {
		if at := slices.IndexFunc(recent, matches); at >= 0 {
			return &recent[at]
		}
		return nil
	}

	accessOf := map[string][]api.RoleAccess{} // by role
	for n := range i.Databases.Databases {
		d := &i.Databases.Databases[n]
		addSources(d, &c.Spec)
		hideSecrets(d.Settings)
		d.LastClient = lastClient(func(c api.Client) bool { return c.Database == d.Name })
		for _, a := range d.Access {
			accessOf[a.Role] = append(accessOf[a.Role], a)
		}
	}

	for n := range i.Roles.Roles {
		r := &i.Roles.Roles[n]
		r.Source = sourceOfRole(r, &c.Spec, sources)
		r.Access = accessOf[r.Name]
		hideSecrets(r.Settings)
		r.LastClient = lastClient(func(c api.Client) bool { return c.Role == r.Name })
	}
}

func (i *inventory) addPasswordAges(passwords iter.Seq[model.Secret]) {
	since := map[string]time.Time{}
	for p := range passwords {
		since[p.UserName()] = p.Since
	}
	for n := range i.Roles.Roles {
		if r := &i.Roles.Roles[n]; slices.Contains(r.Attributes, "LOGIN") {
			r.PasswordSince = since[r.Name]
		}
	}
}

func addSources(d *api.DatabaseInfo, spec *model.ClusterSpec) {
	d.Source = api.SourceSQL
	if d.Name == "postgres" {
		d.Source = api.SourceBuiltIn
	} else if spec.AllDatabases()[d.Name] != "" {
		d.Source = api.SourceManifest
	}

	for n, e := range d.Extensions {
		source := api.SourceSQL
		switch {
		case spec.DatabaseOptions[d.Name].Extensions[e.Name] != "", spec.PreparedDatabases[d.Name].Extensions[e.Name] != "":
			source = api.SourceManifest
		case d.Name == "postgres" && (e.Name == "pg_stat_statements" || e.Name == "file_fdw"): // for pgview and the logs
			source = api.SourceBuiltIn
		}
		d.Extensions[n].Source = source
	}
}

func sourceOfRole(r *api.RoleInfo, spec *model.ClusterSpec, sources map[string]api.ObjectSource) api.ObjectSource {
	if source, isKept := sources[r.Name]; isKept {
		return source
	}
	if r.Name == "postgres" {
		return api.SourceBuiltIn
	}

	for _, group := range r.MemberOf {
		if sources[group] == api.SourceManifest && model.LogsInAs(r.Name, group) {
			return api.SourceManifest
		}
	}
	for database, options := range spec.DatabaseOptions {
		if slices.ContainsFunc(options.Levels(), func(a model.DatabaseAccess) bool { return a.Group(database) == r.Name }) {
			return api.SourceManifest
		}
	}
	return api.SourceSQL
}

func hideSecrets(settings map[string]string) {
	for name, value := range settings {
		settings[name] = redact.Parameter(name, value)
	}
}
