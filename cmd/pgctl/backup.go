package main

import (
	"cmp"
	"context"
	"fmt"
	"io"

	"github.com/urfave/cli/v2"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/api/client"
	"github.com/pgctl/pgctl/internal/untrusted"
	"github.com/pgctl/pgctl/model"
)

func backupGroup() *command {
	task := func(name string, kind model.OperationKind, args, usage, description string) *command {
		return clientCommand(&command{
			Name: name, ArgsUsage: args, Usage: usage, Description: description,
			Flags: waitFlags(longWaitTimeout),
		}, func(ctx context.Context, s *session, args []string) error {
			id := ""
			if len(args) > 1 {
				id = args[1]
			}
			return s.startBackupWork(ctx, kind, args[0], id)
		})
	}

	create := task("create", model.OpBackup, "NAME", "take a backup now", withExamples(
		"Uses a standby where possible, stores the blocks that have changed, and then deletes expired\n"+
			"backups.",
		"pgctl backup create shop --wait", "pgctl backup create shop --logical --wait"))
	create.Flags = append(create.Flags, &cli.BoolFlag{Name: "logical", Usage: "run pg_dumpall instead of a base backup"},
		&cli.BoolFlag{Name: "full", Usage: "store all blocks again, instead of sharing those of earlier backups"},
		&cli.BoolFlag{Name: "keep", Usage: "let the backup never expire"},
		&cli.BoolFlag{Name: "second", Usage: "store it in the second repository"})

	verify := task("verify", model.OpDrill, "NAME [ID]", "prove that a backup can be restored", withExamples(
		"Restores the backup, by default the newest, into a scratch instance, replays all WAL\n"+
			"and runs pg_amcheck. The backup is then listed as proven, or as bad if the fault is its own.",
		"pgctl backup verify shop --wait"))
	verify.Flags = append(verify.Flags, &cli.BoolFlag{Name: "second", Usage: "take the newest of the second repository"})

	return &command{
		Name: "backup", Usage: "create, list, verify or delete backups; recover from a total loss",
		Subcommands: []*command{
			create,
			clientCommand(&command{
				Name: "list", ArgsUsage: "[NAME]", Usage: "list a cluster's backups, or summarize those of all clusters",
			}, listBackups),
			verify,
			task("delete", model.OpDeleteBackup, "NAME ID", "delete a backup, and the WAL that only it needs", ""),
			scrubCommand(),
			extractCommand(),
			pruneBackupsCommand(),
			acceptRepositoryCommand(),
			kitCommand(),
			recoverBackupsCommand(),
		},
	}
}

func acceptRepositoryCommand() *command {
	return clientCommand(&command{
		Name: "accept", ArgsUsage: "URL", Usage: "accept the replacement of a lost repository",
		Description: withExamples(
			"pgctl writes only to the repository that it has marked. This marks what is now at its location,\n"+
				"for all clusters. If a share is merely not mounted, mount it instead: WAL that goes\n"+
				"elsewhere leaves a gap.",
			"pgctl backup accept /mnt/backups/pgctl --host db-1"),
		Flags: []cli.Flag{
			&cli.StringFlag{Name: "host", Usage: "`HOST` that has the replacement", DefaultText: "a Raft server"},
			&cli.StringFlag{Name: "endpoint", Usage: "`URL` of an S3 service other than AWS"},
		},
	}, func(ctx context.Context, s *session, args []string) error {
		return s.printChanged(s.api.AcceptRepository(ctx, api.AcceptRepositoryRequest{
			Location: model.RepositoryLocation{URL: args[0], Endpoint: s.String("endpoint")},
			Host:     s.String("host"),
		}))
	})
}

func scrubCommand() *command {
	return clientCommand(&command{
		Name: "scrub", ArgsUsage: "NAME", Usage: "check all pages of a cluster's instances for damage",
		Description: withExamples(
			"Reads each instance from its disk, verifies the checksums, and compares it with its catalog\n"+
				"and with another instance. A damaged instance is then repaired from an intact one.\n"+
				"With --wait, the command fails if it finds damage.",
			"pgctl backup scrub shop --wait"),
		Flags: waitFlags(longWaitTimeout),
	}, func(ctx context.Context, s *session, args []string) error {
		out, err := s.api.Scrub(ctx, args[0])
		if err != nil {
			return err
		}

		var failed error
		for i := 0; i < len(out.Operations) && s.Bool("wait") && ctx.Err() == nil; i++ {
			op, waitErr := s.waiter().Operation(ctx, out.Operations[i].ID)
			failed = cmp.Or(failed, waitErr)
			if op.ID != 0 {
				out.Operations[i] = op
			}
		}

		printErr := s.print(out, func(w io.Writer) {
			for _, op := range out.Operations {
				fmt.Fprintf(w, "%s\t%s\t%s\n", op.Target, op, op.Describe())
			}
		})
		return cmp.Or(printErr, failed)
	})
}

func (s *session) startBackupWork(ctx context.Context, kind model.OperationKind, name, id string) error {
	if s.Bool("logical") {
		kind = model.OpDump
	}

	if kind == model.OpDrill && id == "" {
		out, err := s.api.Backups(ctx, name, client.ReadOptions{})
		if err != nil {
			return err
		}
		if s.Bool("second") {
			out.Backups = cmp.Or(out.SecondRepository, &api.RepositoryBackups{}).Backups
		}
		if len(out.Backups) == 0 {
			return model.Errorf(model.CodeNotFound, "cluster %s has no such backup yet", name)
		}
		id = out.Backups[len(out.Backups)-1].ID
	}

	op := model.Operation{Cluster: name, Kind: kind, Target: id}
	if s.Bool("second") {
		op.Repository = model.SecondRepository
	}

	full := s.Bool("full")
	keep := s.Bool("keep")
	switch {
	case full && keep:
		return usageError("--full cannot be combined with --keep").WithHint("take the full backup first")
	case full:
		op.Mode = model.ModeFull
	case keep:
		op.Mode = model.ModeKeep
	}

	out, err := s.api.StartBackupWork(ctx, op)
	op = out.Operation
	if err != nil {
		return err
	}

	if s.Bool("wait") {
		return s.awaitOperation(ctx, op.ID)
	}
	return s.print(op, func(w io.Writer) {
		fmt.Fprintf(w, "%s: submitted %s; follow it with pgctl operations wait %d\n", name, op, op.ID)
	})
}

func listBackups(ctx context.Context, s *session, args []string) error {
	if len(args) == 0 {
		return summarizeBackups(ctx, s)
	}

	out, err := s.api.Backups(ctx, args[0], client.ReadOptions{})
	if err != nil {
		return err
	}

	return s.print(out, func(w io.Writer) {
		for _, op := range out.Operations {
			s.progressf("%s: %s", op, op.Describe())
		}
		for _, kind := range model.OperationKinds() {
			if failure := out.Last[kind].Error; failure != "" {
				s.progressf("the last %s has failed: %s", kind, failure)
			}
			if second := out.SecondRepository; second != nil && second.Last[kind].Error != "" {
				s.progressf("second repository: the last %s has failed: %s", kind, second.Last[kind].Error)
			}
		}

		printPeriods(w, out.Series())
		fmt.Fprintln(w)
		printBackups(w, out.Series(), out.LongTerm)
		printInstanceVerdicts(w, out.Instances)
		printHolds(w, out.Series())
		printFileChecks(w, out.Series())
	})
}

// noBackups stands for an empty api.ClusterStatus.Backups.
const noBackups = "none: no repository"

func summarizeBackups(ctx context.Context, s *session) error {
	all, err := s.api.Statuses(ctx, client.ReadOptions{})
	if err != nil {
		return err
	}
	earlier, err := s.api.EarlierSeries(ctx, client.ReadOptions{})
	if err != nil {
		return err
	}
	all.Clusters = api.WithEarlierSeries(all.Clusters, earlier.Series)

	return s.print(all.Clusters, func(w io.Writer) {
		fmt.Fprintln(w, "CLUSTER\tBACKUPS")
		for _, c := range all.Clusters {
			fmt.Fprintf(w, "%s\t%s\n", c.Name, cmp.Or(c.Backups, noBackups))
		}
		if i := all.Installation; i != nil {
			fmt.Fprintf(w, "\nsnapshots of the installation: %s\n", i.Snapshots)
			for _, p := range i.Problems {
				fmt.Fprintf(w, "%s: %s\n", p.Message, untrusted.Line(p.Reason))
			}
		}
	})
}
