package main

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/api/client"
	"github.com/pgctl/pgctl/internal/clock"
	"github.com/pgctl/pgctl/internal/untrusted"
	manifests "github.com/pgctl/pgctl/manifest"
	"github.com/pgctl/pgctl/model"
)

func pruneBackupsCommand() *command {
	return clientCommand(&command{
		Name: "prune", ArgsUsage: "CLUSTER", Usage: "delete earlier backups before they expire",
		Description: withExamples(
			"Deletes the backups and WAL from before a restore in place, an upgrade,\n"+
				"a change of repository or a purge, and those that were set aside.\n"+
				"The series that the cluster is writing to remains.",
			"pgctl backup prune shop --dry-run",
			"pgctl backup prune shop --ended-before 2026-12-01T00:00:00Z --confirm shop"),
		Effect:  destroys,
		Timeout: longWaitTimeout,
		Flags: []cli.Flag{
			&cli.StringFlag{Name: "ended-before", Usage: "spare the series that ended after this `TIME`, with its zone"},
			seriesFlag("delete only the series with this `UID`, such as one that was set aside"),
			&cli.BoolFlag{Name: "forget", Usage: "only stop listing them, such as when their repository is gone"},
		},
		Prints: []any{api.BackupSeriesList{}},
	}, pruneBackups)
}

func pruneBackups(ctx context.Context, s *session, args []string) error {
	name := args[0]
	before, err := manifests.ParseTarget(s.String("ended-before"), "")
	if err != nil {
		return err
	}

	request := api.PruneRequest{Before: before.Time, Series: s.String("series"), Forget: s.Bool("forget"), DryRun: true}
	plan, err := s.api.PruneBackups(ctx, name, request)
	if err != nil {
		return err
	}
	if len(plan.Series) == 0 {
		return s.print(plan, func(w io.Writer) { fmt.Fprintf(w, "cluster %s has no such earlier backups\n", name) })
	}
	if err := s.print(plan, func(w io.Writer) { printPrunePlan(w, plan.Series) }); err != nil || s.endsWithPlan() {
		return err
	}

	effect := "delete these backups of " + name + " for good"
	if request.Forget {
		effect = "forget these backups of " + name
	}
	if err := s.confirmByName(name, effect); err != nil {
		return err
	}

	request.DryRun = false
	for _, e := range plan.Series { // spares a series that has ended since the plan
		request.Before = clock.Later(request.Before, e.Ended)
	}
	plan, err = s.api.PruneBackups(ctx, name, request)
	if err := s.noteAccepted(plan, err); err != nil {
		return err
	}

	switch {
	case request.Forget:
		s.progressf("the backups are no longer listed; their files remain")
	case s.waits():
		return s.waiter().Pruned(ctx, name, plan)
	default:
		s.progressf("the backups are being deleted; see pgctl backup list")
	}
	return nil
}

func setAsideCommand() *command {
	return clientCommand(&command{
		Name: "set-aside", ArgsUsage: "CLUSTER", Usage: "move the files of a second writer out of a cluster's backups",
		Description: withExamples(
			"A copy of the hosts that reaches the repository leaves WAL there that the primary has not written.\n"+
				"So does the cluster itself, if its hosts are reverted to snapshots. This moves such WAL and its\n"+
				"backups into a series of their own, from which a clone can be restored. Nothing is deleted.\n"+
				"Archiving and backups then go on. Stop the copy first.",
			"pgctl backup set-aside shop --dry-run", "pgctl backup set-aside shop"),
		Effect:  modifies,
		Timeout: longWaitTimeout,
		Prints:  []any{api.ChangeResult{}},
	}, setAside)
}

func setAside(ctx context.Context, s *session, args []string) error {
	name := args[0]
	out, err := s.request(ctx, change{
		effect: "move the files of the second writer into a series of their own",
		send:   func(ctx context.Context) (api.ChangeResult, error) { return s.api.SetAside(ctx, name) },
	})
	if err != nil || s.Bool("dry-run") || !out.Changed || !s.waits() {
		return err
	}
	if err := s.waiter().SetAside(ctx, name, out.Index); err != nil {
		return err
	}

	backups, err := s.api.Backups(ctx, name, client.ReadOptions{Consistent: true})
	if err != nil {
		return err
	}
	var text strings.Builder
	printSetAside(&text, backups.Earlier)
	for line := range strings.Lines(strings.TrimSpace(text.String())) {
		s.progressf("%s", strings.TrimSuffix(line, "\n"))
	}
	return nil
}

func printPrunePlan(w io.Writer, all []api.BackupSeries) {
	printPeriods(w, all)
	for _, e := range all {
		if e.EndedBy == model.EndedBySetAside {
			fmt.Fprintf(w, "warning: series %s may have the only copy of commits that %s has lost\n", e.UID, e.Cluster)
		}
		for _, b := range e.Backups {
			if b.Keep {
				fmt.Fprintf(w, "warning: this includes backup %s, which was created with --no-expiry\n", b.ID)
			}
		}
	}
}

// printPeriods prints a table of the periods that the given series can be restored to, newest first.
func printPeriods(w io.Writer, all []api.BackupSeries) {
	fmt.Fprintln(w, "RESTORABLE FROM\tUNTIL\tVERSION\tREPOSITORY\tSERIES")
	for _, e := range all {
		row := func(from, until string) {
			rowf(w, "%s\t%s\t%d\t%s\t%s\n", from, until, e.Version, e.Repository.URL, e.Describe())
		}

		if len(e.Windows) == 0 {
			row("-", "-")
		}
		windows := e.Windows
		if e.Ended.IsZero() && e.Broken() == "" {
			windows = api.WithFirstSecond(windows)
		}
		for _, window := range slices.Backward(windows) {
			from, until := api.RoundWindow(window)
			row(from.Local().Format(time.RFC3339Nano), until.Local().Format(time.RFC3339Nano))
		}
	}
}

// printBackups prints a table of the base and logical backups of the given series, oldest first.
func printBackups(w io.Writer, all []api.BackupSeries, longTerm map[string]model.LongTerm) {
	fmt.Fprintln(w, "ID\tRESTORABLE FROM\tLSN\tTIMELINE\tVERSION\tSIZE\tREAD\tSTORED\tINSTANCE\tVERDICT")
	for _, e := range slices.Backward(all) {
		for i, trust := range model.Judge(e.Backups) {
			b := e.Backups[i]
			if e.Branch != nil && !slices.Contains(e.Branch.Backups, b.ID) { // it shares that one with its series
				continue
			}

			from := restorableFrom(b, longTerm[b.ID])
			if e.EndedBy == model.EndedBySetAside {
				from += " (set aside)"
			}
			if e.RepositoryName == model.SecondRepository {
				from += " (second)"
			}

			rowf(w, "%s\t%s\t%s\t%d\t%d\t%s\t%s\t%s\t%s\t%s\n", b.ID, from, b.End, b.Timeline, e.Version,
				model.FormatBytes(b.Size), model.FormatBytes(cmp.Or(b.Read, b.Size)), model.FormatBytes(b.Stored),
				b.Instance, untrusted.Line(trust.String()))
		}

		for _, d := range e.Dumps {
			rowf(w, "%s\t-\t-\t-\t%d\t%s\t-\t%s\t%s\t-\n",
				d.ID, e.Version, model.FormatBytes(d.Size), model.FormatBytes(d.Stored), d.Instance)
		}
	}
}

// restorableFrom says from when on a backup can be restored, and what sets it apart. longTerm may be zero.
func restorableFrom(b model.BaseBackup, longTerm model.LongTerm) string {
	if b.Verdict().Bad() {
		return "unusable"
	}

	text := b.WindowStart().Local().Format(time.RFC3339)
	if b.Detached {
		text = "only by its ID"
	}
	if b.Damage != "" {
		text += " (has damaged pages)"
	}

	switch {
	case b.Keep:
		text += " (kept)"
	case longTerm.Rule != "":
		text += " (" + longTerm.Rule + ", until " + longTerm.Until.Format(time.DateOnly) + ")"
	case b.Detached:
		text += " (held)"
	case b.Extra:
		text += " (extra)"
	}
	return text
}

// printInstanceVerdicts prints a table of the verdicts on a cluster's instances, if it has any.
func printInstanceVerdicts(w io.Writer, verdicts map[string]model.Verdict) {
	if len(verdicts) > 0 {
		fmt.Fprintln(w, "\nINSTANCE\tVERDICT")
	}
	for _, name := range slices.Sorted(maps.Keys(verdicts)) {
		rowf(w, "%s\t%s\n", name, untrusted.Line(verdicts[name].String()))
	}
}

// printSetAside describes those of the series that are set aside, and says how to read them.
func printSetAside(w io.Writer, all []api.BackupSeries) {
	described := map[string]bool{} // two repositories may have the same
	for _, e := range all {
		if e.EndedBy != model.EndedBySetAside || described[e.UID] {
			continue
		}
		described[e.UID] = true

		what := "a series that the store had forgotten"
		if e.Branch != nil {
			what = e.Branch.String()
		}
		fmt.Fprintf(w, "\nset aside: %s\n", what)
		if len(e.Backups) > 0 {
			fmt.Fprintf(w, "  to read it: %s\n", api.CloneSeriesCommand(e.Cluster, e.UID))
		}
		fmt.Fprintf(w, "  to delete it: pgctl backup prune %s --series %s\n", e.Cluster, e.UID)
	}
}

// printHolds says which backups of the given series stay beyond the retention, and why.
func printHolds(w io.Writer, all []api.BackupSeries) {
	separator := "\n"
	for _, e := range all {
		for _, hold := range e.Holds {
			fmt.Fprintf(w, "%s%s\n", separator, hold)
			separator = ""
		}
	}
}

// printFileChecks summarizes the verdicts on the files of the given series.
func printFileChecks(w io.Writer, all []api.BackupSeries) {
	separator := "\n"
	for _, e := range all {
		if e.Files.At.IsZero() {
			continue
		}

		subject := "packs"
		if e.EndedBy != "" {
			subject += " from before " + e.EndedBy.Describe()
		}
		fmt.Fprintf(w, "%s%s: %s\n", separator, e.RepositoryName.Qualify(subject), untrusted.Line(e.Files.String()))
		for _, flaw := range e.Files.Flaws {
			fmt.Fprintf(w, "  %s\n", untrusted.Line(flaw))
		}
		separator = ""
	}
}
