package main

import (
	"context"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/api/client"
	"github.com/pgctl/pgctl/model"
)

func importCommand() *command {
	return clientCommand(&command{
		Name: "import", ArgsUsage: "NAME", Usage: "copy a running PostgreSQL into a new cluster",
		Description: withExamples(
			"Checks the source, shows the manifest and what will be created on the source, and asks. The new\n"+
				"cluster follows the source, which keeps serving, until pgctl cutover. The role's password comes from\n"+
				"PGPASSWORD, ~/.pgpass or a prompt, and is stored as a secret. Without --logical, the role must be a\n"+
				"superuser, and the major version and C library must match the hosts'.",
			"pgctl import shop --from postgres://postgres@old-db --wait",
			"pgctl import shop --from 'host=pg1,pg2,pg3 user=postgres' --team acme --dry-run",
			"pgctl import shop --from postgres://admin@managed-db --logical --version 18 --wait",
			"pgctl import shop --abort"),
		Flags: slices.Concat([]cli.Flag{
			&cli.StringFlag{Name: "from", Usage: "connection string or URI (`DSN`) with all hosts of the source"},
			&cli.StringFlag{Name: "team", Usage: "`TEAM` that owns the cluster"},
			&cli.IntFlag{Name: "instances", Value: 3, Usage: "`NUMBER` of instances"},
			&cli.StringFlag{Name: "volume-size", Usage: "`SIZE` of each instance, such as 50Gi (default: twice the source)"},
			&cli.BoolFlag{Name: "allow-collation-change", Usage: "accept another version of the C library"},
			&cli.BoolFlag{Name: "logical", Usage: "use logical replication: any PostgreSQL from 12 on, and no superuser"},
			&cli.IntFlag{Name: "version", Usage: "with --logical: `MAJOR` version", DefaultText: "the newest installed"},
			&cli.StringSliceFlag{Name: "database", Usage: "with --logical: import only this `DATABASE`"},
			&cli.StringSliceFlag{Name: "skip-extension", Usage: "with --logical: leave out this `EXTENSION`"},
			&cli.BoolFlag{Name: "retry", Usage: "copy the data of a logical import again"},
			&cli.BoolFlag{Name: "finish", Usage: "stop sending changes back to the source after pgctl cutover --reverse"},
			&cli.BoolFlag{Name: "abort", Usage: "delete the cluster, and remove what it has created on the source"},
			yesFlag(),
			dryRunFlag(),
		}, waitFlags(longWaitTimeout)),
	}, func(ctx context.Context, s *session, args []string) error {
		given := slices.DeleteFunc([]string{"from", "retry", "finish", "abort"}, func(f string) bool { return !s.IsSet(f) })
		switch {
		case len(given) != 1 || (s.Bool("abort") && s.Bool("dry-run")):
			return usageError("give one of --from DSN, --retry, --finish, or --abort without --dry-run")
		case s.Bool("retry"):
			return s.controlMigration(ctx, args[0], api.MigrationRetry)
		case s.Bool("finish"):
			return s.controlMigration(ctx, args[0], api.MigrationEnd)
		case !s.Bool("abort"):
			return s.startImport(ctx, args[0])
		}

		if err := s.confirm("delete cluster " + args[0] + " with its copy of the source"); err != nil {
			return err
		}
		return s.printChanged(s.api.AbortImport(ctx, args[0]))
	})
}

func (s *session) startImport(ctx context.Context, name string) error {
	source, credentials, err := client.ParseSource(s.String("from"))
	if err != nil {
		return err
	}
	if credentials[api.SourcePasswordKey] == "" {
		s.slowNotice.Stop()
		prompt := "Password of " + credentials[api.SourceUsernameKey] + " on the source: "
		credentials[api.SourcePasswordKey], err = terminalPrompter{}.Secret(prompt)
		if err != nil {
			return err
		}
	}

	plan, err := s.api.PlanImport(ctx, api.ImportRequest{
		Name:                 name,
		Team:                 s.String("team"),
		Instances:            s.Int("instances"),
		Standby:              source,
		Credentials:          credentials,
		VolumeSize:           s.String("volume-size"),
		AllowCollationChange: s.Bool("allow-collation-change"),
		Logical:              s.Bool("logical"),
		Version:              s.Int("version"),
		Databases:            s.StringSlice("database"),
		SkipExtensions:       s.StringSlice("skip-extension"),
	})
	if err != nil {
		return err
	}
	if _, err := s.api.Apply(ctx, "import", []byte(plan.Manifest), true); err != nil {
		return err
	}

	if err := s.print(plan, func(w io.Writer) { printImportPlan(w, plan) }); err != nil || s.Bool("dry-run") {
		return err
	}
	if err := s.confirm("change the source as listed, and copy it"); err != nil {
		return err
	}

	secret := api.Secret{Owner: model.Owner(s.String("team")), Name: plan.Secret, Data: map[string][]byte{}}
	for key, value := range credentials {
		secret.Data[key] = []byte(value)
	}
	if _, err := s.api.PutSecrets(ctx, []api.Secret{secret}, false); err != nil {
		return err
	}

	result, err := s.api.Apply(ctx, "import", []byte(plan.Manifest), false)
	if err != nil {
		return err
	}
	if err := s.followClone(ctx, name, result.Index); err != nil {
		return err
	}

	if s.Bool("logical") {
		s.progressf("%s: once pgctl status %[1]s is healthy, stop the source's writers and run pgctl cutover %[1]s", name)
	} else {
		s.progressf("%s: once pgctl status %[1]s is healthy, continue with pgctl cutover %[1]s --await-shutdown", name)
	}
	return nil
}

// printImportPlan prints the manifest with the rest as comments, so that the output can be applied.
func printImportPlan(w io.Writer, plan api.ImportPlan) {
	fmt.Fprintf(w, "# source: PostgreSQL %s at %s, %s\n", plan.Version, plan.Source, model.FormatBytes(plan.Bytes))
	for _, text := range plan.Creates {
		fmt.Fprintf(w, "# creates on the source: %s\n", text)
	}
	fmt.Fprintf(w, "# stores the credentials in secret %s\n", plan.Secret)
	for _, text := range plan.Warnings {
		fmt.Fprintf(w, "# warning: %s\n", text)
	}
	fmt.Fprint(w, plan.Manifest)
}

func cutoverCommand() *command {
	return clientCommand(&command{
		Name: "cutover", ArgsUsage: "NAME", Usage: "move the writes to an imported or upgraded copy",
		Description: withExamples(
			"A standby cluster is promoted if the last WAL received is its source's shutdown checkpoint, and the\n"+
				"source has not run since. Make sure that the source cannot start again.\n\n"+
				"A logical import is opened if writes to its source have stopped and the row counts match. The\n"+
				"source is left read-only. An online upgrade pauses the poolers and exchanges the two versions.\n"+
				"Both compare the two sides first. --dry-run shows the expected pause, and what differs.",
			"pgctl cutover shop --await-shutdown",
			"pgctl cutover shop --checkpoint 16/B374D848",
			"pgctl cutover shop --reverse --checksums",
			"pgctl cutover shop --accept shop/public.old_report"),
		Flags: []cli.Flag{
			&cli.BoolFlag{Name: "await-shutdown", Usage: "wait for the source to be shut down instead of refusing"},
			&cli.StringFlag{Name: "checkpoint", Usage: "the latest checkpoint location (`LSN`) of the stopped source"},
			&cli.BoolFlag{Name: "reverse", Usage: "let the source of a logical import follow the cluster afterwards"},
			&cli.BoolFlag{Name: "back", Usage: "move the writes back to the source that follows"},
			&cli.BoolFlag{Name: "checksums", Usage: "compare all rows once more, while writes wait"},
			slotLossFlag(),
			acceptFlag(),
			durationFlag("timeout", defaultCutoverTimeout, "stop waiting after `DURATION`"),
			dryRunFlag(),
		},
	}, cutOver)
}

const defaultCutoverTimeout = 30 * time.Minute

func cutOver(ctx context.Context, s *session, args []string) error {
	detail, err := s.api.Cluster(ctx, args[0], client.ReadOptions{})
	if err != nil {
		return err
	}

	isLogical := detail.Cluster.Status.Migration != nil ||
		slices.ContainsFunc([]string{"reverse", "back", "checksums", "accept"}, s.IsSet)
	switch {
	case !isLogical:
		return s.promoteStandby(ctx, args[0])
	case s.IsSet("checkpoint") || s.IsSet("await-shutdown"):
		return usageError("--checkpoint and --await-shutdown apply only to standby clusters")
	case s.Bool("back"):
		return s.controlMigration(ctx, args[0], api.MigrationRollback)
	}
	return s.controlMigration(ctx, args[0], api.MigrationCutover)
}

func (s *session) promoteStandby(ctx context.Context, name string) error {
	var checkpoint model.LSN
	if s.IsSet("checkpoint") {
		if err := checkpoint.UnmarshalText([]byte(s.String("checkpoint"))); err != nil {
			return err
		}
	}

	status, err := s.api.CutoverStatus(ctx, name, checkpoint)
	switch {
	case err != nil:
		return err
	case status.Pending && s.Bool("await-shutdown"):
		status.Message = "the source has shut down"
		if err := s.waiter().SourceShutdown(ctx, name, status.Index, checkpoint); err != nil {
			return err
		}
	case !status.Ready:
		return model.Errorf(model.CodeRefused, "%s", status.Message).WithHint("nothing was changed; %s", status.Hint)
	}

	if !s.Bool("dry-run") {
		status, err = s.api.CutOver(ctx, name, checkpoint)
		if err != nil {
			return err
		}
	}

	if err := s.print(status, func(w io.Writer) { fmt.Fprintln(w, status.Message) }); err != nil || s.Bool("dry-run") {
		return err
	}

	op, err := s.waiter().Operation(ctx, status.Operation)
	if err != nil {
		return err
	}
	s.progressf("%s: %s", name, op.Result)
	s.progressf("%s: keep the source stopped, and remove spec.standby from your copy of the manifest", name)
	return nil
}
