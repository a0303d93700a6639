package main

import (
	"context"
	"fmt"
	"io"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/internal/untrusted"
	"github.com/pgctl/pgctl/model"
)

func undoCommand() *command {
	return clientCommand(&command{
		Name: "undo", ArgsUsage: "CLUSTER [CHANGE]", Usage: "find a drop, truncation or mass change, and bring its data back",
		Description: withExamples(fmt.Sprintf(
			"Without CHANGE or --database, lists the dropped databases, schemas and tables, the truncations, and\n"+
				"the transactions that deleted or updated at least %d rows of a table.\n\n"+
				"With the ID of a CHANGE, copies the affected table from the backups into the running cluster, as it\n"+
				"was just before. For a schema or several tables, it copies their database. --database and --table\n"+
				"choose something else, and also work with another target or, for the latest data, with none.\n"+
				"Of a database that was dropped within --since, that is the data just before the drop.\n\n"+
				"Nothing is overwritten: if the name is taken, the copy gets another. An object that fails is skipped\n"+
				"and named, and the exit status is 1; see pgctl operation sql.", api.ManyRows),
			"pgctl undo shop",
			"pgctl undo shop --since 7d --table public.orders",
			"pgctl undo shop 2@0/3A000F8",
			"pgctl undo shop --database books",
			"pgctl undo shop --database shop --table public.orders --to-time 2026-12-25T14:30:00+01:00"),
		Effect:  modifies,
		Timeout: longWaitTimeout,
		Flags: append([]cli.Flag{
			sinceFlag("24h"),
			databaseFlag("bring back this `DATABASE`, or a --table of it"),
			&cli.StringFlag{Name: "table", Usage: "list or bring back only this [SCHEMA.]`TABLE`"},
		}, recoveryFlags()...),
		Prints: []any{api.DataChanges{}, api.RestorePlan{}},
	}, undo)
}

func undo(ctx context.Context, s *session, args []string) error {
	cluster := args[0]
	target, err := s.recoveryTarget()
	if err != nil {
		return err
	}
	target.Before = s.Args().Get(1)
	object := api.DataObject{Database: s.String("database"), Table: s.String("table")}

	switch {
	case target == api.RecoveryTarget{} && object.Database == "":
		return s.listChanges(ctx, cluster)
	case target == api.RecoveryTarget{} && object.Table == "":
		return s.restoreLatest(ctx, cluster, object)
	case s.IsSet("since"):
		return usageError("--since applies only to the search for changes").WithHint("--to-time chooses a point in time")
	case target.Before != "" && (s.IsSet("to-time") || s.IsSet("to-lsn")):
		return usageError("CHANGE cannot be combined with --to-time or --to-lsn")
	case object.Database != "":
		return s.restoreObject(ctx, cluster, object, target)
	case target.Before == "" || object.Table != "":
		return usageError("--database is required, also for a table").
			WithHint("for a whole cluster, see pgctl clone --help and pgctl restore --help")
	}

	object, err = s.findAffected(ctx, cluster, target.Before)
	if err != nil {
		return err
	}
	return s.restoreObject(ctx, cluster, object, target)
}

// restoreLatest brings back the latest data of a database, which for a dropped one precedes the drop.
func (s *session) restoreLatest(ctx context.Context, cluster string, database api.DataObject) error {
	since, err := s.pastTime("since")
	if err != nil {
		return err
	}

	drop, err := s.api.LastDrop(ctx, cluster, database.Database, since, s.reportUnreadWAL)
	if err != nil { // the restore may work all the same, and otherwise has the better error
		s.progressf("warning: cannot tell whether the database was dropped: %s", model.Message(err))
	}
	return s.restoreObject(ctx, cluster, database, api.RecoveryTarget{Before: drop})
}

// findAffected returns the table or database that has all that a change has destroyed.
func (s *session) findAffected(ctx context.Context, cluster, id string) (api.DataObject, error) {
	found, err := s.api.ChangesByID(ctx, cluster, id, s.reportUnreadWAL)
	if err != nil {
		return api.DataObject{}, err
	}

	object, err := found.Affected(cluster, id)
	if err == nil && object.Table == "" && len(found.Changes) > 1 {
		s.progressf("the change has affected several objects, so all of database %s is copied; "+
			"--database and --table select one", untrusted.Line(object.Database))
	}
	return object, err
}

func (s *session) restoreObject(ctx context.Context, cluster string, o api.DataObject, t api.RecoveryTarget) error {
	plan, err := s.api.RestoreObject(ctx, cluster, o, t, s.Bool("dry-run"))
	if err != nil {
		return err
	}

	s.noteChange(true)
	if err := s.printSteps(plan, cluster, plan.Summary, plan.Steps); err != nil || s.Bool("dry-run") {
		return err
	}
	return s.follow(ctx, plan.Operation)
}

func (s *session) reportUnreadWAL(bytes int64) {
	s.progressf("reading WAL: %s left", model.FormatBytes(bytes))
}

func (s *session) listChanges(ctx context.Context, cluster string) error {
	s.plain = true
	since, err := s.pastTime("since")
	if err != nil {
		return err
	}

	out, err := s.api.Changes(ctx, cluster, since, s.String("table"), s.reportUnreadWAL)
	if err != nil {
		return err
	}

	return s.print(out, func(w io.Writer) { printChanges(w, cluster, s.String("since"), out) })
}

func printChanges(w io.Writer, cluster, since string, out api.DataChanges) {
	if len(out.Changes) == 0 && len(out.Problems) > 0 {
		fmt.Fprintf(w, "it is unknown whether there were destructive commits since %s\n", since)
		return
	}
	if len(out.Changes) == 0 {
		if !out.Begins.IsZero() {
			since = out.Begins.UTC().Format(time.RFC3339) + ", when the oldest backup ended"
		}
		fmt.Fprintf(w, "no destructive commit was found since %s\n", since)
		return
	}

	fmt.Fprintln(w, "ID\tCOMMITTED\tCHANGE\tDATABASE\tOBJECT\tROWS\tBY\tSTATEMENT")
	for _, c := range out.Changes {
		rows := "-"
		if c.Rows > 0 {
			rows = fmt.Sprint(c.Rows)
		}

		by := "-"
		statement := "-"
		if s := c.Session; s != nil {
			by = s.User + " " + s.Application + " " + s.Client
			statement = s.Statement
		}

		rowf(w, "%s\t%s\t%s\t%s\t%s\t%s\t%s\t%.60s\n", c.ID, c.Time.Format(time.RFC3339), c.Kind,
			untrusted.Line(c.Database), untrusted.Line(c.Describe()), rows, untrusted.Line(by), untrusted.Line(statement))
	}

	if out.More {
		fmt.Fprintln(w, "\nThere are more; narrow the list with --since or --table.")
	}
	fmt.Fprintf(w, "\nTo undo the first: %s\n", out.Changes[0].UndoCommand(cluster))
}
