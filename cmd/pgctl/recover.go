package main

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"os"
	"slices"

	"github.com/urfave/cli/v2"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/features/backups"
	"github.com/pgctl/pgctl/provision/backup"
)

func recoverBackupsCommand() *cli.Command {
	return clientCommand(&cli.Command{
		Name: "recover", ArgsUsage: "REPOSITORY", Usage: "rebuild a lost installation's clusters in this one",
		Description: withExamples(
			"Reads the newest snapshot in REPOSITORY, adds its secrets and settings, and restores its clusters\n"+
				"from their backups. Nothing that exists is changed, so the command can be repeated. For S3, set\n"+
				"AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY.",
			"pgctl backup recover /mnt/backups/pgctl --snapshot-key snapshot.key --wait",
			"pgctl backup recover s3://backups/postgres --snapshot-key snapshot.key --dry-run"),
		Flags: slices.Concat([]cli.Flag{
			&cli.StringFlag{Name: "snapshot-key", Usage: "`FILE` with the age key of the snapshots (required)"},
			&cli.StringFlag{Name: "snapshot", Usage: "use the snapshot `INSTALLATION/TIME` instead of the newest"},
			&cli.StringFlag{Name: "endpoint", Usage: "`URL` of an S3 service other than AWS"},
			&cli.StringFlag{Name: "region", Usage: "`NAME` of the bucket's region"},
			dryRunFlag(),
		}, waitFlags(longWaitTimeout)),
	}, recoverBackups)
}

func recoverBackups(ctx context.Context, s *session, args []string) error {
	key, err := os.ReadFile(s.String("snapshot-key"))
	if err != nil {
		return usageError("cannot read the key: %v", err).WithHint("name its file with --snapshot-key")
	}
	access := backup.Access{
		URL: args[0], Endpoint: s.String("endpoint"), Region: s.String("region"), Identities: string(key),
		AccessID: os.Getenv("AWS_ACCESS_KEY_ID"), AccessKey: os.Getenv("AWS_SECRET_ACCESS_KEY"),
	}
	s.slowNotice.Stop()
	name, snapshot, err := backup.LoadSnapshot(access, s.String("snapshot"))
	if err != nil {
		return err
	}
	s.progressf("using snapshot %s", name)
	items, err := backups.Recover(ctx, s.api, snapshot, s.Bool("dry-run"))
	if err != nil {
		return err
	}
	if err := s.print(items, func(w io.Writer) { printRecovered(w, items, s.Bool("dry-run")) }); err != nil {
		return err
	}
	if slices.ContainsFunc(items, func(i backups.Recovered) bool { return i.Outcome == backups.Failed }) {
		return model.Errorf(model.CodeRefused, "not everything can be recovered").
			WithHint("fix the causes and run this again; -o json shows the manifests")
	}
	for _, i := range items { // the clusters are restored at the same time, and one failure does not end the others
		if i.Kind == "cluster" && i.Outcome != backups.Skipped && !s.Bool("dry-run") {
			err = cmp.Or(err, s.followClone(ctx, i.Name, i.Revision))
		}
	}
	return err
}

func printRecovered(w io.Writer, items []backups.Recovered, dryRun bool) {
	fmt.Fprintln(w, "KIND\tNAME\tOUTCOME\tDETAIL")
	for _, i := range items {
		if dryRun && i.Outcome == backups.Created {
			i.Outcome = "would be created"
		}
		fmt.Fprintf(w, "%s\t%s\t%s\t%s\n", i.Kind, i.Name, i.Outcome, orDash(i.Detail))
	}
}
