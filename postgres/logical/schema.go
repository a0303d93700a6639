package logical

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"golang.org/x/sync/errgroup"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/postgres/config"
	"github.com/pgctl/pgctl/postgres/dump"
	"github.com/pgctl/pgctl/postgres/session"
)

// Tools is what a child job needs to copy a schema.
type Tools struct {
	Installed []model.PostgresVersion // must include the newer of the two major versions, whose pg_dump reads both
	Jobs      int                     // tables that are copied, or indexes that are built, at once
	Dir       string                  // for temporary files
}

// replica is one database of a link, in a child job.
type replica struct {
	Link
	Tools
	pair
	step func(string) // reports what is being done

	record          *record
	tables          []table      // of From
	wanted, present dump.Entries // the schemas of From and To
	failures        []failure
	subscribed      bool // To applies changes while its schema is changed
}

// failure is a statement about an entry that To has rejected.
type failure struct {
	entry dump.Entry
	err   error
}

func (f failure) String() string { return fmt.Sprintf("failed to copy %s: %v", f.entry, f.err) }

// readSchemas sets r.wanted and r.present.
func (r *replica) readSchemas(ctx context.Context) error {
	var other errgroup.Group
	other.Go(func() error { return r.readPresent(ctx) })
	all, err := r.readSchema(ctx, r.from)
	otherErr := other.Wait()

	leftOut := all.Where(r.isLeftOut)
	parts := all.WithDependents(leftOut).Where(func(e dump.Entry) bool { return e.IsAnnotation() || e.OfExtension })
	r.wanted = all.Without(slices.Concat(leftOut, parts))
	return cmp.Or(err, otherErr)
}

func (r *replica) readPresent(ctx context.Context) (err error) {
	r.present, err = r.readSchema(ctx, r.to)
	return err
}

func (r *replica) isLeftOut(e dump.Entry) bool {
	switch {
	case strings.HasPrefix(e.Kind, "PUBLICATION") && strings.Contains(e.Name, model.LinkPrefix):
		return !strings.HasSuffix(strings.Fields(e.Name)[0], identitiesSuffix)
	case e.Is("EXTENSION") && slices.Contains(r.SkipExtensions, e.Name):
		return true
	case r.ToOutside && e.Owner == config.AgentRole && (r.to.database == "postgres" || e.Is("SCHEMA", "FUNCTION")):
		return true // it is for monitoring or the pooler
	}
	return r.record.Absent[idOf(e)]
}

// readSchema dumps one side. An extension gets its owner, and its version in place of the OID.
func (r *replica) readSchema(ctx context.Context, c *client) (dump.Entries, error) {
	type extension struct {
		Name, Owner, Version string
		HasRelations         bool
	}
	extensions, err := structs[extension](ctx, c, `select extname::text, pg_get_userbyid(extowner)::text, extversion,
		exists (select from pg_depend join pg_class c on c.oid = objid where refclassid = e.tableoid and refobjid = e.oid
			and classid = c.tableoid and deptype = 'e' and relkind in ('r', 'p', 'm', 'S')) from pg_extension e`)
	if err != nil {
		return nil, err
	}
	all, err := r.dump(ctx, c)
	if err != nil {
		return nil, err
	}
	all, err = all.KeepColumnOrder(ctx, c.Conn, r.to.major())
	if err != nil {
		return nil, err
	}

	for _, x := range extensions {
		if n := slices.IndexFunc(all, func(e dump.Entry) bool { return e.Is("EXTENSION") && e.Name == x.Name }); n >= 0 {
			all[n].Owner = x.Owner
			all[n].OID = x.Version
		}
	}
	if !slices.ContainsFunc(extensions, func(x extension) bool { return x.HasRelations }) {
		return all, nil
	}

	complete, err := r.dump(ctx, c, "--binary-upgrade")
	return dump.WithExtensionTables(all, complete), err
}

// scriptEncoding returns the encoding of the dumps. A database in SQL_ASCII may have any bytes in its definitions.
func (r *replica) scriptEncoding() string {
	if r.from.encoding() == "SQL_ASCII" {
		return "SQL_ASCII"
	}
	return "UTF8"
}

// dump runs pg_dump, if its locks fit. It yields them before it could deadlock with an application's DDL, and is then
// repeated.
func (r *replica) dump(ctx context.Context, c *client, more ...string) (dump.Entries, error) {
	major := max(r.from.major(), r.to.major())
	installed, ok := (&model.Host{Postgres: r.Installed}).Installation(major)
	if !ok {
		return nil, refused("the tools of PostgreSQL %d are not installed", major)
	}
	if err := session.CheckLocks(ctx, c.Conn, "a dump of the schema", session.DumpedTablesSQL); err != nil {
		return nil, err
	}
	conninfo, err := r.toolConninfo(major, c)
	if err != nil {
		return nil, err
	}
	args := append(more, "--format=custom", "--schema-only", "--quote-all-identifiers", "--no-subscriptions",
		"--lock-wait-timeout=500", "--encoding", r.scriptEncoding(), "--dbname", conninfo)

	const maxAttempts = 100
	for attempt := 1; ; attempt++ {
		var archive, messages bytes.Buffer
		cmd := exec.CommandContext(ctx, filepath.Join(installed.Bin, "pg_dump"), args...)
		cmd.Env = append(os.Environ(), "PGPASSWORD="+c.server.Login.Password)
		cmd.Stdout = &archive
		cmd.Stderr = &messages
		err := cmd.Run()
		if err == nil {
			return dump.Read(&archive)
		}

		if attempt == maxAttempts || !strings.Contains(messages.String(), "LOCK TABLE") {
			reason := cmp.Or(errorLine.FindString(messages.String()), err.Error())
			return nil, fmt.Errorf("pg_dump failed for database %s: %s", c.database, reason)
		}
	}
}

// errorLine leaves out the further lines of a message, which may quote rows.
var errorLine = regexp.MustCompile(`(?:ERROR|FATAL|error): .*`)

// toolConninfo returns the connection string with which a program of a major version connects like c.
func (r *replica) toolConninfo(major int, c *client) (string, error) {
	var caFile string
	if ca := c.server.Login.CA; len(ca) > 0 {
		caFile = filepath.Join(r.Dir, shortHash(c.server.Addresses[0].String())+".crt")
		//nolint:forbidigo // in a job of the cluster's OS user
		if err := os.WriteFile(caFile, ca, 0o600); err != nil {
			return "", err
		}
	}

	const options = "-c role=none -c standard_conforming_strings=on -c timezone=UTC0 -c jit=off"
	return c.server.conninfo(major, c.database, caFile, map[string]string{
		"options":          options,
		"application_name": application + "-dump", // a lockGuard would never let it finish under frequent DDL
	}), nil
}

// missing returns the entries that To has yet to get.
func (r *replica) missing() dump.Entries {
	present := r.present.ByKey()
	return r.wanted.Where(func(e dump.Entry) bool {
		other, found := present[e.Key()]
		return !found || (e.IsAnnotation() && other.Create != e.Create)
	})
}

// created notes that To now has the entries, apart from the failed ones.
func (r *replica) created(entries dump.Entries, failures []failure) {
	entries = entries.Without(entriesOf(failures))
	r.present = append(r.present.Without(entries), entries...)
}

func entriesOf(failures []failure) (all dump.Entries) {
	for _, f := range failures {
		all = append(all, f.entry)
	}
	return all
}

// create creates the missing entries that are selected. An error means that the session has failed.
func (r *replica) create(ctx context.Context, selected func(dump.Entry) bool) ([]failure, error) {
	entries := r.missing().Where(selected)
	failures, err := r.apply(ctx, entries, loader.create)
	r.created(entries, failures)
	return failures, err
}

// createAtOnce is like create for entries that do not depend on each other. It leaves those that fail to a later call.
func (r *replica) createAtOnce(ctx context.Context, kinds ...string) error {
	entries := r.missing().Where(func(e dump.Entry) bool { return e.Is(kinds...) })
	queue := queueOf(entries)
	failures := make([][]failure, min(r.Jobs, len(entries)))
	group, ctx := errgroup.WithContext(ctx)
	for n := range failures {
		group.Go(func() error {
			l, err := r.newLoader(ctx)
			if err != nil {
				return err
			}
			defer l.close()

			for e := range queue {
				if err := l.create(ctx, e); isRejection(err) {
					failures[n] = append(failures[n], failure{e, err})
				} else if err != nil {
					return err
				}
			}
			return nil
		})
	}

	err := group.Wait()
	r.created(entries, slices.Concat(failures...))
	return err
}

func queueOf[T any](all []T) <-chan T {
	queue := make(chan T, len(all))
	for _, item := range all {
		queue <- item
	}
	close(queue)
	return queue
}

// apply does something to each entry on To. It repeats those that fail for as long as others succeed, which makes up
// for an order that is not quite that of their dependencies.
func (r *replica) apply(
	ctx context.Context, entries dump.Entries, do func(loader, context.Context, dump.Entry) error,
) ([]failure, error) {
	if len(entries) == 0 {
		return nil, nil
	}
	l, err := r.newLoader(ctx)
	if err != nil {
		return nil, err
	}
	defer l.close()

	for {
		var failures []failure
		for _, e := range entries {
			if err := do(l, ctx, e); isRejection(err) {
				failures = append(failures, failure{e, l.wrap(err)})
			} else if err != nil {
				return nil, fmt.Errorf("failed to copy %s: %w", e, l.wrap(err))
			}
		}
		if len(failures) == len(entries) {
			return failures, nil
		}
		entries = entriesOf(failures)
	}
}

var (
	replicaTrigger    = regexp.MustCompile(`(?s)(FOR EACH ROW|TRUNCATE ON) .* ENABLE (ALWAYS|REPLICA) TRIGGER `)
	maintainPrivilege = regexp.MustCompile(`(?m)^.*(GRANT|REVOKE) MAINTAIN ON .*|,MAINTAIN\b|\bMAINTAIN,`)
	columnOptions     = regexp.MustCompile(`(?m)^(ALTER (?:FOREIGN )?TABLE ONLY .* SET \()(.*pg_attver=.*)\);$`)
)

// portable returns e.Create without what other releases reject: a privilege that is new in 17, and the option
// pg_attver, which 15.20 gives to columns and which the pg_dump of earlier releases does not know to omit.
func portable(e dump.Entry, major int) string {
	if e.Is("ACL", "DEFAULT ACL") && major < 17 {
		return maintainPrivilege.ReplaceAllString(e.Create, "")
	}

	return columnOptions.ReplaceAllStringFunc(e.Create, func(line string) string {
		m := columnOptions.FindStringSubmatch(line)
		options := slices.DeleteFunc(strings.Split(m[2], ", "),
			func(o string) bool { return strings.HasPrefix(o, "pg_attver=") })
		if len(options) == 0 {
			return ""
		}
		return m[1] + strings.Join(options, ", ") + ");"
	})
}

// createExtensions creates the missing ones, with the rows that other objects may need, such as PostGIS's SRIDs.
func (r *replica) createExtensions(ctx context.Context) error {
	if !slices.ContainsFunc(r.missing(), func(e dump.Entry) bool { return e.Is("EXTENSION") }) {
		return nil
	}
	if _, err := r.create(ctx, func(e dump.Entry) bool { return e.Is("SCHEMA", "EXTENSION") }); err != nil {
		return err
	}
	if err := r.readPresent(ctx); err != nil {
		return err
	}
	return r.refresh(ctx, func(t table) bool { return t.Extension != "" })
}

// createRest creates all that is missing, notes what fails, and fills new materialized views.
func (r *replica) createRest(ctx context.Context) error {
	isDefinition := func(e dump.Entry) bool { return !e.IsAnnotation() && !e.Is("DEFAULT ACL", "EVENT TRIGGER") }
	failures, err := r.create(ctx, isDefinition)
	if err != nil {
		return err
	}
	if len(failures) > 0 { // a constraint or an index may need current rows
		needed := r.tablesUnder(entriesOf(failures))
		if err := r.refresh(ctx, func(t table) bool { return t.Extension != "" || needed[t.Name] }); err != nil {
			return err
		}
	}

	failures, err = r.create(ctx, func(dump.Entry) bool { return true })
	r.failures = append(r.failures, failures...)
	if err != nil {
		return err
	}
	return r.fillViews(ctx)
}

// tablesUnder returns the names of the tables that entries depend on.
func (r *replica) tablesUnder(entries dump.Entries) map[string]bool {
	names := map[string]bool{}
	wanted := r.wanted.ByKey()
	for _, e := range entries {
		for _, key := range e.Requires {
			names[wanted[key].Quoted()] = true
		}
	}
	return names
}
