package logical

import (
	"context"
	"slices"
	"strings"

	"github.com/pgctl/pgctl/postgres/session"
)

// publish creates the publications of a database with the selected tables. The locks that this takes do not conflict
// with writes.
func (l Link) publish(ctx context.Context, c *client, selected func(table) bool) error {
	var statements []string
	for r, operations := range published {
		statements = append(statements, "create publication "+l.publication(r)+" with (publish = '"+operations+"')")
	}
	if role := l.Feed.Login.User; role != l.From.Login.User {
		statements = append(statements, "grant connect on database "+session.Quote(c.database)+" to "+session.Quote(role))
	}
	if err := c.exec(ctx, strings.Join(statements, "; ")); err != nil {
		return c.wrap(err)
	}

	return c.despiteDDL(ctx, func() error {
		tables, err := c.tables(ctx, l.Name)
		if err != nil {
			return err
		}
		return l.alterPublications(ctx, c, "add", tables, func(t table, r replication) bool {
			return t.Replication == r && t.Published == noChanges && selected(t)
		})
	})
}

// unpublish removes the selected tables from their publications.
func (l Link) unpublish(ctx context.Context, c *client, tables []table, selected func(table) bool) error {
	return l.alterPublications(ctx, c, "drop", tables, func(t table, r replication) bool {
		return t.Published == r && selected(t)
	})
}

func (l Link) alterPublications(
	ctx context.Context, c *client, verb string, tables []table, selected func(table, replication) bool,
) error {
	for r := range published {
		names := namesOf(tables, func(t table) bool { return selected(t, r) })
		for batch := range slices.Chunk(names, 200) {
			sql := "alter publication " + l.publication(r) + " " + verb + " table only " + strings.Join(batch, ", only ")
			if err := c.exec(ctx, "set local lock_timeout = '30s'; "+sql); err != nil {
				return c.wrap(err)
			}
		}
	}
	return nil
}

// unpublishKeyless removes the tables that have lost their replica identity, whose updates fail while they are
// published.
func (l Link) unpublishKeyless(ctx context.Context, c *client) error {
	tables, err := c.tables(ctx, l.Name)
	if err != nil {
		return err
	}
	hasLostIdentity := func(t table) bool { return t.Published == allChanges && t.Replication != allChanges }
	return l.unpublish(ctx, c, tables, hasLostIdentity)
}

// identitiesSuffix ends the name of a publication that only lists the tables to which pgctl has given a replica
// identity. It is copied with the schema and outlasts a cutover, so that [Release] can reset them on either side.
const identitiesSuffix = "identities"

// identitySQL returns the statement that lets the updates and deletes of a table with a SpareKey be replicated.
func (t table) identitySQL() string {
	return "ALTER TABLE " + t.Name + " REPLICA IDENTITY USING INDEX " + t.SpareKey + ";"
}

// lendIdentities runs identitySQL if both sides are pgctl's. It leaves a table that is too busy to the next call.
func (l Link) lendIdentities(ctx context.Context, c *client) error {
	if !l.Mirror {
		return nil
	}
	tables, err := c.tables(ctx, l.Name)
	tables = slices.DeleteFunc(tables, func(t table) bool { return t.SpareKey == "" })
	if len(tables) == 0 {
		return err
	}

	list := strings.TrimRight(l.Name, "0123456789") + identitiesSuffix
	err = c.execAll(ctx, `select format('create publication %I with (publish = '''')', $1::text)
		where not exists (select from pg_publication where pubname = $1)`, list)
	if err != nil {
		return err
	}

	for _, t := range tables {
		err := whileBusy(ctx, func(patience string) error {
			return c.exec(ctx, lockSQL(t.Name, "access exclusive", patience)+t.identitySQL()+
				"alter publication "+list+" add table only "+t.Name)
		})
		if err != nil && !isRejection(err) {
			return err
		}
	}
	return nil
}
