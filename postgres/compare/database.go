package compare

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/jackc/pgx/v5"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/postgres/session"
)

// databaseRun is the part of a run that concerns one pair of databases.
type databaseRun struct {
	*run
	names    Pair
	sessions sessions
	catalogs [2]Catalog
}

// compareDatabase returns an error if it has to give up the rest of the database.
func (r *run) compareDatabase(ctx context.Context, names Pair) (err error) {
	d := databaseRun{run: r, names: names}
	d.step("definitions")
	d.sessions, err = open(ctx, r.sides, names, session.Comparison(application))
	if err != nil {
		return err
	}
	defer d.sessions.close()

	if len(r.Databases) > 0 { // otherwise compareShared has done it
		if err := d.compareProperties(ctx); err != nil {
			return err
		}
	}
	if err := d.compareDefinitions(ctx); err != nil {
		return err
	}
	r.report.Databases = append(r.report.Databases, names.String())
	if r.SchemaOnly {
		return nil
	}

	if err := d.compareRows(ctx); err != nil {
		return err
	}
	d.compareSequences(ctx)
	d.compareLargeObjects(ctx)
	return nil
}

func (d *databaseRun) step(what string) {
	d.Progress(fmt.Sprintf("database %s: comparing %s", d.names, what))
}

func (d *databaseRun) object(kind, name string) model.Difference {
	return model.Difference{Database: d.names[0], Kind: kind, Object: name}
}

// compareProperties compares the owner, privileges and settings of the databases themselves.
func (d *databaseRun) compareProperties(ctx context.Context) error {
	shared, err := d.sessions.readCatalogs(ctx, ReadShared)
	if err != nil {
		return err
	}

	objectName := func(side int) string { return Unquote(session.Quote(d.names[side])) }
	for n, c := range shared {
		shared[n] = c.Where(func(o Object) bool { return o.Kind == KindDatabase && o.Name == objectName(n) })
		for i := range shared[n].Objects {
			shared[n].Objects[i].Name = objectName(0)
		}
	}
	d.add(Catalogs(shared[0], shared[1])...)
	return nil
}

var errUndecided = errors.New("the two versions print it differently, and neither session can parse both texts; " +
	"connect to a primary of the newer version as a superuser")

func (d *databaseRun) compareDefinitions(ctx context.Context) (err error) {
	d.catalogs, err = d.sessions.readCatalogs(ctx, ReadCatalog)
	if err != nil {
		return err
	}
	respelled, undecided, err := Respell(ctx, d.sessions, d.catalogs)
	if err != nil {
		return err
	}
	for _, found := range Catalogs(respelled[0], respelled[1]) {
		subject := d.object(found.Kind, found.Object)
		subject.Property = found.Property
		if slices.Contains(undecided, subject) {
			d.fail(d.object(found.Kind, found.Object), errUndecided)
		} else {
			d.add(found)
		}
	}

	for n, c := range d.catalogs {
		for _, o := range c.Objects {
			if !c.Superuser && o.Properties["users"] != "" {
				d.fail(d.object(o.Kind, o.Name), unreadable(n, "only a superuser sees the options of all user mappings"))
			}
		}
	}
	return nil
}

func (d *databaseRun) compareRows(ctx context.Context) error {
	tables, err := readBoth(ctx, d.sessions, ReadTables)
	if err != nil {
		return err
	}

	common := CommonTables(tables[0], tables[1])
	for n, t := range common {
		d.step(fmt.Sprintf("table %d of %d, %s (%s)", n+1, len(common), Unquote(t.Name), model.FormatBytes(t.Bytes)))
		digests, isPartial, err := d.sessions.digests(ctx, t)
		if err != nil && (d.sessions.isLost() || ctx.Err() != nil) {
			return err
		}
		if err != nil {
			d.fail(d.object(t.Kind, Unquote(t.Name)), err)
		} else {
			d.report.Tables++
			d.report.Rows += digests[0].Rows
		}

		if (err == nil || isPartial) && digests[0] != digests[1] {
			d.add(t.Difference(d.names[0], digests[0], digests[1]))
		}
	}
	return nil
}

func (d *databaseRun) compareSequences(ctx context.Context) {
	const kind = "sequence"
	d.step("sequences")
	both, err := readBoth(ctx, d.sessions, ReadSequences)
	if err != nil {
		d.fail(d.object(kind, "*"), err)
		return
	}
	d.add(both[0].Differences(d.names[0], both[1])...)

	for n, sequences := range both {
		wasRead := map[string]bool{}
		for name := range sequences {
			wasRead[Unquote(name)] = true
		}
		for _, o := range d.catalogs[n].Objects {
			if o.Kind == kind && !wasRead[o.Name] {
				d.fail(d.object(kind, o.Name), unreadable(n, "permission denied"))
			}
		}
	}
}

func (d *databaseRun) compareLargeObjects(ctx context.Context) {
	const kind = "large object"
	d.step("large objects")
	both, err := readBoth(ctx, d.sessions, readAllLargeObjects)
	if err != nil {
		d.fail(d.object(kind, "*"), err)
		return
	}

	for _, oid := range both[0].Unequal(both[1]) {
		difference := d.object(kind, fmt.Sprint(oid))
		a, onA := both[0][oid]
		b, onB := both[1][oid]
		switch {
		case !onA:
			difference.A, difference.B = model.Missing, model.Present
		case !onB:
			difference.A, difference.B = model.Present, model.Missing
		default:
			difference.Property = "checksum"
			difference.A, difference.B = fmt.Sprint(a), fmt.Sprint(b)
		}
		d.add(difference)
	}
}

func readAllLargeObjects(ctx context.Context, conn *pgx.Conn) (LargeObjects, error) {
	oids, err := ListLargeObjects(ctx, conn)
	if err != nil {
		return nil, err
	}
	return ReadLargeObjects(ctx, conn, oids)
}
