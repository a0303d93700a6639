package manifest

import (
	"maps"
	"reflect"
	"slices"
	"strconv"
	"strings"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/postgres/config"
)

// applicationsSection covers what applications need beyond the databases and roles that other sections declare.
var applicationsSection = section{
	fields: []field{
		use(model.DatabaseOptionsField, (*reader).databaseOptions, mapOf(record("", map[string]*JSONSchema{
			"extensions": mapOf(text("Schema"), "Schemas by extension"),
			"schemas":    listOf(text(""), "Schemas that are created for the database's owner"),
			"settings":   mapOf(scalar(""), "Defaults of sessions, as in ALTER DATABASE SET"),
			"access": mapOf(text("", string(model.ReadAccess), string(model.WriteAccess)),
				"What declared roles may do with its tables, by role"),
		}), "Extensions, schemas, settings and access of declared databases, by name")),
		use(model.RoleOptionsField, (*reader).roleOptions, mapOf(record("", map[string]*JSONSchema{
			"memberOf":        listOf(text(""), "Roles whose privileges it has, such as pg_monitor"),
			"connectionLimit": integer("Sessions that it can have on each instance"),
			"settings":        mapOf(scalar(""), "Defaults of its sessions, as in ALTER ROLE SET"),
		}), "Memberships, connection limits and settings of declared roles, by name")),
	},
	check:  (*reader).checkApplications,
	encode: encodeApplications,
	diff:   diffApplications,
}

// maxConnections is PostgreSQL's upper bound of max_connections.
const maxConnections = 262_143

// predefinedRoles has the major version from which each can have members, or 0 for all that pgctl supports. The source
// is "Predefined Roles" in the PostgreSQL manual.
var predefinedRoles = map[string]int{
	"pg_checkpoint":               0,
	"pg_create_subscription":      16,
	"pg_execute_server_program":   0,
	"pg_maintain":                 17,
	"pg_monitor":                  0,
	"pg_read_all_data":            0,
	"pg_read_all_settings":        0,
	"pg_read_all_stats":           0,
	"pg_read_server_files":        0,
	"pg_signal_autovacuum_worker": 18,
	"pg_signal_backend":           0,
	"pg_stat_scan_tables":         0,
	"pg_use_reserved_connections": 16,
	"pg_write_all_data":           0,
	"pg_write_server_files":       0,
}

func (r *reader) databaseOptions(p *element) {
	for _, c := range r.mapping(p) {
		var options model.DatabaseOptions
		r.record(c, map[string]func(*element){
			"extensions": func(f *element) { options.Extensions = r.extensions(f) },
			"schemas":    func(f *element) { options.Schemas = r.schemaList(f) },
			"settings":   func(f *element) { options.Settings = r.sessionDefaults(f) },
			"access":     func(f *element) { options.Access = r.databaseAccess(f) },
		})
		if !reflect.ValueOf(options).IsZero() {
			put(&r.cluster.Spec.DatabaseOptions, c.name, options)
		}
	}
}

func (r *reader) roleOptions(p *element) {
	for _, c := range r.mapping(p) {
		var options model.RoleOptions
		r.record(c, map[string]func(*element){
			"memberOf":        func(f *element) { roleNames.readList(r, f, &options.MemberOf) },
			"connectionLimit": func(f *element) { between(1, maxConnections)(r, f, &options.ConnectionLimit) },
			"settings":        func(f *element) { options.Settings = r.sessionDefaults(f) },
		})

		slices.Sort(options.MemberOf)
		options.MemberOf = slices.Compact(options.MemberOf)
		if !reflect.ValueOf(options).IsZero() {
			put(&r.cluster.Spec.RoleOptions, c.name, options)
		}
	}
}

func (r *reader) schemaList(p *element) (schemas []string) {
	databaseNames.readList(r, p, &schemas)
	if at := slices.IndexFunc(schemas, isSystemSchema); at >= 0 {
		r.invalid(p, "%s is the name of a system schema", schemas[at])
	}

	slices.Sort(schemas)
	return slices.Compact(schemas)
}

// sessionDefaults returns parameters by their names in lower case. The plan has PostgreSQL check them.
func (r *reader) sessionDefaults(p *element) (settings map[string]string) {
	for _, c := range r.mapping(p) {
		value, ok := r.scalar(c)
		if !ok || !r.matches(c, c.name, parameterNames) {
			continue
		}

		name := strings.ToLower(c.name)
		if _, repeated := settings[name]; repeated {
			r.invalid(c, "is already set in another spelling")
		} else if err := config.CheckValue(name, value); err != nil {
			r.problem(c, model.AsError(err))
		} else if name == "synchronous_commit" && (config.IsOff(value) || strings.EqualFold(value, "local")) {
			r.warn(c, "a failover can lose such commits, since they wait for no standby")
		}
		put(&settings, name, value)
	}
	return settings
}

func (r *reader) databaseAccess(p *element) (access map[string]model.DatabaseAccess) {
	for _, c := range r.mapping(p) {
		s, ok := r.text(c)
		switch level := model.DatabaseAccess(s); {
		case !ok:
		case level != model.ReadAccess && level != model.WriteAccess:
			r.invalid(c, "must be read or write, not %q", truncate(s))
		default:
			put(&access, c.name, level)
		}
	}
	return access
}

func (r *reader) checkApplications() {
	spec := &r.cluster.Spec
	if len(spec.DatabaseOptions)+len(spec.RoleOptions) == 0 {
		return
	}

	roles := spec.Roles()
	databases := spec.AllDatabases()
	for _, name := range slices.Sorted(maps.Keys(spec.DatabaseOptions)) {
		path := model.DatabaseOptionsField + "." + name
		if databases[name] == "" {
			e := model.Errorf(model.CodeInvalid, "database %q is not declared", truncate(name)).
				WithHint("add it to spec.databases, with its owner")
			r.problem(r.at(path), suggest(e, name, slices.Sorted(maps.Keys(databases))))
		}
		r.checkDatabaseOptions(path, name, roles)
	}

	for _, name := range slices.Sorted(maps.Keys(spec.RoleOptions)) {
		path := model.RoleOptionsField + "." + name
		r.requireRole(path, name, roles)
		for _, group := range spec.RoleOptions[name].MemberOf {
			r.checkGroup(r.at(path+".memberOf"), group)
		}
	}
}

func (r *reader) requireRole(path, name string, roles map[string][]string) {
	if _, declared := roles[name]; !declared && len(r.file.problems) < maxProblems {
		e := model.Errorf(model.CodeInvalid, "role %q is not declared", truncate(name)).
			WithHint("add `%s: []` to spec.users", truncate(name))
		r.problem(r.at(path), suggest(e, name, slices.Sorted(maps.Keys(roles))))
	}
}

func (r *reader) checkDatabaseOptions(path, name string, roles map[string][]string) {
	spec := &r.cluster.Spec
	options := spec.DatabaseOptions[name]
	if longest := roleNames.maxLen - len(model.WriteAccess.Group("")); len(options.Access) > 0 && len(name) > longest {
		r.invalid(r.at(path+".access"), "needs a database whose name has at most %d characters", longest)
	}

	for _, role := range slices.Sorted(maps.Keys(options.Access)) {
		r.requireRole(path+".access", role, roles)
		if slices.Contains(roles[role], "NOINHERIT") {
			r.warn(r.at(path+".access."+role), "the role has NOINHERIT, so it must first run SET ROLE "+
				strconv.Quote(options.Access[role].Group(name)))
		}
	}

	for _, extension := range slices.Sorted(maps.Keys(options.Extensions)) {
		if spec.PreparedDatabases[name].Extensions[extension] != "" {
			r.invalid(r.at(path+".extensions."+extension), "is also in %s.%s", preparedPath, name)
		}
	}
}

// checkGroup leaves it to the plan whether a group exists that is neither declared nor predefined.
func (r *reader) checkGroup(p *element, group string) {
	spec := &r.cluster.Spec
	since, isPredefined := predefinedRoles[group]
	switch {
	case isPredefined && spec.Version != 0 && spec.Version < since:
		r.invalid(p, "role %s needs PostgreSQL %d", group, since)
	case isPredefined:
	case strings.HasPrefix(group, "pg_"):
		e := model.Errorf(model.CodeInvalid, "%s is not a predefined role that can have members", group)
		r.problem(p, suggest(e, group, slices.Sorted(maps.Keys(predefinedRoles))))
	case reservedRole(group) != "":
		r.invalid(p, "cannot have %s: %s", group, reservedRole(group))
	case group == spec.Pooler.User:
		r.invalid(p, "cannot have %s: the pooler's role can read password hashes", group)
	}
}

func encodeApplications(e *encoder, c *model.Cluster) {
	type database struct {
		Extensions map[string]string               `yaml:"extensions,omitempty"`
		Schemas    []string                        `yaml:"schemas,omitempty"`
		Settings   map[string]string               `yaml:"settings,omitempty"`
		Access     map[string]model.DatabaseAccess `yaml:"access,omitempty"`
	}
	databases := map[string]database{}
	for name, options := range c.Spec.DatabaseOptions {
		databases[name] = database(options)
	}
	e.setOptional(model.DatabaseOptionsField, databases)

	type role struct {
		MemberOf        []string          `yaml:"memberOf,omitempty"`
		ConnectionLimit int               `yaml:"connectionLimit,omitempty"`
		Settings        map[string]string `yaml:"settings,omitempty"`
	}
	roles := map[string]role{}
	for name, options := range c.Spec.RoleOptions {
		roles[name] = role(options)
	}
	e.setOptional(model.RoleOptionsField, roles)
}

func diffApplications(d *differ, old, new *model.Cluster) {
	sql := fixedEffect(EffectSQL, "")
	for _, name := range allKeys(old.Spec.DatabaseOptions, new.Spec.DatabaseOptions) {
		path := model.DatabaseOptionsField + "." + name
		from := old.Spec.DatabaseOptions[name]
		to := new.Spec.DatabaseOptions[name]
		d.entries(path+".extensions", from.Extensions, to.Extensions, extensionEffect)
		d.entries(path+".settings", from.Settings, to.Settings, sql)
		d.entries(path+".access", accessTexts(from), accessTexts(to), sql)

		reason := ""
		if slices.ContainsFunc(from.Schemas, func(schema string) bool { return !slices.Contains(to.Schemas, schema) }) {
			reason = "no schema is dropped"
		}
		d.value(path+".schemas", strings.Join(from.Schemas, ", "), strings.Join(to.Schemas, ", "), EffectSQL, reason)
	}

	for _, name := range allKeys(old.Spec.RoleOptions, new.Spec.RoleOptions) {
		path := model.RoleOptionsField + "." + name
		from := old.Spec.RoleOptions[name]
		to := new.Spec.RoleOptions[name]
		d.value(path+".memberOf", strings.Join(from.MemberOf, ", "), strings.Join(to.MemberOf, ", "), EffectSQL, "")
		d.value(path+".connectionLimit", limitText(from), limitText(to), EffectSQL, "")
		d.entries(path+".settings", from.Settings, to.Settings, sql)
	}
}

func extensionEffect(_, _, schema string) (Effect, string) {
	switch schema {
	case "":
		return EffectNone, "the extension is kept, since tables may depend on it"
	case "public":
		return EffectSQL, ""
	}
	return EffectSQL, "the schema " + schema + " is created if it is missing"
}

func allKeys[V any](a, b map[string]V) []string {
	keys := slices.AppendSeq(slices.Collect(maps.Keys(a)), maps.Keys(b))
	slices.Sort(keys)
	return slices.Compact(keys)
}

func accessTexts(options model.DatabaseOptions) map[string]string {
	texts := map[string]string{}
	for role, level := range options.Access {
		texts[role] = string(level)
	}
	return texts
}

func limitText(options model.RoleOptions) string {
	if options.ConnectionLimit == 0 {
		return ""
	}
	return strconv.Itoa(options.ConnectionLimit)
}
