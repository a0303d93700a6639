package main

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"os"
	"slices"

	"github.com/urfave/cli/v2"

	"github.com/pgctl/pgctl/backup/repository"
	"github.com/pgctl/pgctl/provision/pki"
	"github.com/pgctl/pgctl/provision/recovery"
)

func recoverCommand() *command {
	return clientCommand(&command{
		Name: "recover", ArgsUsage: "[URL]", Usage: "rebuild a lost installation's clusters in this one",
		Description: withExamples(
			"Reads the newest snapshot, adds its secrets and settings, and restores its clusters from their\n"+
				"backups, with their addresses. Nothing that exists is changed, so the command can be repeated.\n"+
				"To get some clusters back first, select them, and then run it again for the others.\n"+
				"Without a kit, give the URL of the repository and --snapshot-key-file, and for S3 set\n"+
				"AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY. With a kit, these override what it says.",
			"pgctl system recover --kit-file prod-kit.age --dry-run",
			"pgctl system recover --kit-file prod-kit.age -l tier=gold",
			"pgctl system recover --kit-file prod-kit.age --to-time 2026-12-25T14:30:00+01:00",
			"pgctl system recover s3://backups/postgres --snapshot-key-file snapshot.key"),
		Effect:  modifies,
		Timeout: longWaitTimeout,
		Flags: slices.Concat(kitFlags(), selectorFlags(), []cli.Flag{
			passphraseFlag(),
			toTimeFlag(),
			salvageFlag(),
			&cli.StringFlag{Name: "snapshot-key-file", Usage: "`FILE` with the age key of the snapshots"},
			&cli.StringFlag{Name: "snapshot", Usage: "use the snapshot `INSTALLATION[/TIME]` instead of the newest"},
		}, s3Flags()),
		Prints: []any{[]recovery.Recovered{}},
	}, recoverInstallation)
}

func recoverInstallation(ctx context.Context, s *session, _ []string) error {
	target, err := s.recoveryTarget()
	if err != nil {
		return err
	}

	s.slowNotice.Stop()
	opts := recovery.Options{
		Snapshot: s.String("snapshot"),
		Time:     target.Time,
		Salvage:  target.Salvage,
		Selector: s.selector(),
		DryRun:   s.Bool("dry-run"),
		Progress: s.progressf,
	}
	opts.Installation, opts.Access, err = s.lostInstallation()
	if err != nil {
		return err
	}

	if cfg, err := clientConfig(s.Context); err == nil && pki.IsNewRoot(cfg.CA, opts.Installation) {
		s.progressf("warning: this installation has not kept the root CA of the lost one, so clients that verify the " +
			"server need the new root, from pgctl access certificate ca")
	}

	items, err := recovery.Recover(ctx, s.api, opts)
	if err != nil {
		return err
	}

	s.noteChange(slices.ContainsFunc(items, recovery.Recovered.Changed))
	if err := s.print(items, func(w io.Writer) { printRecovered(w, items, opts.DryRun) }); err != nil {
		return err
	}

	if s.waits() {
		if err := recovery.Await(ctx, s.waiter(), items); err != nil {
			return err
		}
		if err := s.print(items, func(w io.Writer) { printRestored(w, items) }); err != nil {
			return err
		}
		s.progressf("once all is restored: write a new kit, and create tokens again")
	} else if !opts.DryRun {
		s.progressf("repeat this without --wait=false to follow the restores and see how far they got")
	}
	return recovery.Failure(items)
}

// lostInstallation returns what the kit, the flags and the environment say about the snapshots.
func (s *session) lostInstallation() (installation string, access repository.Access, err error) {
	snapshotKey, err := readFileFlag(s.Context, "snapshot-key-file")
	if err != nil {
		return "", access, err
	}

	var kit repository.Kit
	if s.String("kit-file") != "" {
		kit, err = s.readKit()
		if err != nil {
			return "", access, err
		}
	}

	access = kit.Snapshots
	access.URL = cmp.Or(s.Args().First(), access.URL)
	access.Identities = cmp.Or(snapshotKey, access.Identities)
	if err := applyS3Flags(s.Context, &access); err != nil {
		return "", access, err
	}
	if access.AccessID == "" || (s.Args().Present() && os.Getenv("AWS_ACCESS_KEY_ID") != "") {
		access = withKeysFromEnvironment(access)
	}

	if access.URL == "" || access.Identities == "" {
		return "", access, usageError("the repository of the snapshots and their key are required").
			WithHint("give a --kit-file that was written after snapshot_repository was set, or URL and --snapshot-key-file")
	}
	return kit.Installation, access, nil
}

// kitFlags returns the options that session.readKit reads, apart from passphraseFlag.
func kitFlags() []cli.Flag {
	return []cli.Flag{
		&cli.StringFlag{Name: "kit-file", Usage: "`FILE` that pgctl system kit wrote"},
		&cli.StringFlag{Name: "identity-file", Usage: "`FILE` with the age key of the kit, if it has no passphrase"},
	}
}

func (s *session) readKit() (repository.Kit, error) {
	identities, err := readFileFlag(s.Context, "identity-file")
	if err != nil {
		return repository.Kit{}, err
	}
	passphrase := func() (string, error) { return s.readPassphrase("the recovery kit", false) }
	return repository.ReadKit(s.String("kit-file"), identities, passphrase)
}

func printRecovered(w io.Writer, items []recovery.Recovered, dryRun bool) {
	fmt.Fprintln(w, "KIND\tNAME\tOUTCOME\tDETAIL")
	for _, i := range items {
		if dryRun && i.Changed() {
			i.Outcome = "would be " + i.Outcome
		}
		rowf(w, "%s\t%s\t%s\t%s\n", i.Kind, i.Name, i.Outcome, orDash(i.Detail))
		for _, note := range i.Notes {
			rowf(w, "\t\t\t%s\n", note)
		}
	}
}

func printRestored(w io.Writer, items []recovery.Recovered) {
	fmt.Fprintln(w, "\nCLUSTER\tRESULT")
	for _, i := range items {
		if i.Kind != "cluster" {
			continue
		}
		rowf(w, "%s\t%s\n", i.Name, cmp.Or(i.Result, string(i.Outcome)+": "+orDash(i.Detail)))
		for _, note := range i.Notes {
			rowf(w, "\t%s\n", note)
		}
	}
}
