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

func importCommand() *cli.Command {
	return clientCommand(&cli.Command{
		Name: "import", ArgsUsage: "NAME", Usage: "copy a running PostgreSQL into a new standby cluster",
		Description: withExamples(
			"Checks the source, shows the manifest and what will be created on the source, and asks. The new\n"+
				"cluster follows the source, which keeps serving, until pgctl cutover. The role must be a superuser.\n"+
				"Its password comes from PGPASSWORD, ~/.pgpass or a prompt, and is stored as a secret.",
			"pgctl import shop --from postgres://postgres@old-db --wait",
			"pgctl import shop --from 'host=pg1,pg2,pg3 user=postgres' --team acme --dry-run",
			"pgctl import shop --abort"),
		Flags: slices.Concat([]cli.Flag{
			&cli.StringFlag{Name: "from", Usage: "connection string or URI (`DSN`) with all hosts of the source"},
			&cli.StringFlag{Name: "team", Usage: "`TEAM` that owns the cluster"},
			&cli.IntFlag{Name: "instances", Value: 3, Usage: "`NUMBER` of instances"},
			&cli.StringFlag{Name: "volume-size", Usage: "`SIZE` of each instance, such as 50Gi (default: twice the source)"},
			&cli.BoolFlag{Name: "allow-collation-change", Usage: "accept another version of the C library"},
			&cli.BoolFlag{Name: "abort", Usage: "delete the cluster, and remove what it has created on the source"},
			yesFlag(),
			dryRunFlag(),
		}, waitFlags(longWaitTimeout)),
	}, func(ctx context.Context, s *session, args []string) error {
		switch {
		case s.Bool("abort") == s.IsSet("from") || s.Bool("abort") && s.Bool("dry-run"):
			return usageError("give either --from DSN, or --abort without --dry-run")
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
	if err == nil && credentials[api.SourcePasswordKey] == "" {
		s.slowNotice.Stop()
		credentials[api.SourcePasswordKey], err = terminalPrompter{}.Secret(
			"Password of " + credentials[api.SourceUsernameKey] + " on the source: ")
	}
	if err != nil {
		return err
	}
	plan, err := s.api.PlanImport(ctx, api.ImportRequest{
		Name: name, Team: s.String("team"), Instances: s.Int("instances"), Standby: source, Credentials: credentials,
		VolumeSize: s.String("volume-size"), AllowCollationChange: s.Bool("allow-collation-change"),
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
	if err == nil {
		err = s.followClone(ctx, name, result.Index)
	}
	if err == nil {
		s.progressf("%s: once pgctl status %[1]s is healthy, continue with pgctl cutover %[1]s --await-shutdown", name)
	}
	return err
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

func cutoverCommand() *cli.Command {
	return clusterCommand(&cli.Command{
		Name: "cutover", ArgsUsage: "NAME", Usage: "promote a standby cluster whose source has been shut down",
		Description: withExamples(
			"Verifies that the last WAL received is the source's shutdown checkpoint and that the source has not\n"+
				"run since, removes spec.standby, and waits for the new primary. It refuses a source that is running,\n"+
				"has crashed or is unreachable. Make sure that the source cannot start again.",
			"pgctl cutover shop --await-shutdown",
			"pgctl cutover shop --checkpoint 16/B374D848"),
		Flags: []cli.Flag{
			&cli.BoolFlag{Name: "await-shutdown", Usage: "wait for the source to be shut down instead of refusing"},
			&cli.StringFlag{Name: "checkpoint", Usage: "the latest checkpoint location (`LSN`) of the stopped source"},
			&cli.DurationFlag{Name: "timeout", Value: defaultCutoverTimeout, Usage: "stop waiting after `DURATION`"},
			dryRunFlag(),
		},
	}, cutOver)
}

const defaultCutoverTimeout = 30 * time.Minute

func cutOver(ctx context.Context, s *session, args []string) error {
	name, checkpoint := args[0], model.LSN(0)
	if s.IsSet("checkpoint") {
		if err := checkpoint.UnmarshalText([]byte(s.String("checkpoint"))); err != nil {
			return err
		}
	}
	status, err := s.api.CutoverStatus(ctx, name, checkpoint)
	switch {
	case err != nil:
	case status.Pending && s.Bool("await-shutdown"):
		status.Message = "the source has shut down"
		err = s.waiter().SourceShutdown(ctx, name, status.Index, checkpoint)
	case !status.Ready:
		err = model.Errorf(model.CodeRefused, "%s", status.Message).WithHint("nothing was changed; %s", status.Hint)
	}
	if err == nil && !s.Bool("dry-run") {
		status, err = s.api.CutOver(ctx, name, checkpoint)
	}
	if err != nil {
		return err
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
