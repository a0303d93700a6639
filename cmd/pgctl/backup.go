package main

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"slices"

	"github.com/urfave/cli/v2"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/api/client"
	"github.com/pgctl/pgctl/internal/untrusted"
	"github.com/pgctl/pgctl/model"
)

func backupGroup() *command {
	return group("backup", "create, list, verify, extract or delete backups",
		createBackupCommand(), listBackupsCommand(), verifyBackupCommand(), scrubCommand(), deleteBackupCommand(),
		pruneBackupsCommand(), setAsideCommand(), extractCommand(), acceptRepositoryCommand())
}

func secondFlag(usage string) cli.Flag { return &cli.BoolFlag{Name: "second", Usage: usage} }

func createBackupCommand() *command {
	return clientCommand(&command{
		Name: "create", ArgsUsage: "CLUSTER", Usage: "take a backup now",
		Description: withExamples(
			"Uses a standby where possible, stores the blocks that have changed, and then deletes expired\n"+
				"backups.",
			"pgctl backup create shop", "pgctl backup create shop --logical"),
		Effect:  modifies,
		Timeout: longWaitTimeout,
		Flags: []cli.Flag{
			logicalFlag("run pg_dumpall instead of a base backup"),
			&cli.BoolFlag{Name: "full", Usage: "store all blocks again, instead of sharing those of earlier backups"},
			&cli.BoolFlag{Name: "no-expiry", Usage: "let the backup never expire"},
			secondFlag("store it in the second repository"),
		},
		Prints: []any{model.Operation{}, api.ChangeResult{}},
	}, createBackup)
}

func createBackup(ctx context.Context, s *session, args []string) error {
	op := model.Operation{Cluster: args[0], Kind: model.OpBackup}
	if s.Bool("logical") {
		op.Kind = model.OpDump
	}

	switch {
	case s.Bool("full") && s.Bool("no-expiry"):
		return usageError("--full cannot be combined with --no-expiry").WithHint("take the full backup first")
	case s.Bool("full"):
		op.Mode = model.ModeFull
	case s.Bool("no-expiry"):
		op.Mode = model.ModeKeep
	}
	return s.runBackupWork(ctx, op, fmt.Sprintf("take a %s of cluster %s", op.Kind, op.Cluster))
}

func verifyBackupCommand() *command {
	return clientCommand(&command{
		Name: "verify", ArgsUsage: "CLUSTER [BACKUP]", Usage: "prove that a backup can be restored",
		Description: withExamples(
			"Restores the backup, by default the newest, into a scratch instance, replays all WAL\n"+
				"and runs pg_amcheck. The backup is then listed as proven, or as bad if the fault is its own.",
			"pgctl backup verify shop"),
		Effect:  modifies,
		Timeout: longWaitTimeout,
		Flags:   []cli.Flag{secondFlag("take the newest of the second repository")},
		Prints:  []any{model.Operation{}, api.ChangeResult{}},
	}, verifyBackup)
}

func verifyBackup(ctx context.Context, s *session, args []string) error {
	op := model.Operation{Cluster: args[0], Kind: model.OpDrill, Target: s.Args().Get(1)}
	if op.Target == "" {
		out, err := s.api.Backups(ctx, op.Cluster, client.ReadOptions{})
		if err != nil {
			return err
		}
		if s.Bool("second") {
			out.Backups = cmp.Or(out.SecondRepository, &api.RepositoryBackups{}).Backups
		}
		if len(out.Backups) == 0 {
			return model.Errorf(model.CodeNotFound, "cluster %s has no such backup yet", op.Cluster)
		}
		op.Target = out.Backups[len(out.Backups)-1].ID
	}
	return s.runBackupWork(ctx, op, "restore backup "+op.Target+" into a scratch instance, and check it")
}

func deleteBackupCommand() *command {
	return clientCommand(&command{
		Name: "delete", ArgsUsage: "CLUSTER BACKUP", Usage: "delete a backup, and the WAL that only it needs",
		Description: withExamples("Refuses to delete the only usable backup, or one that a restore may need.",
			"pgctl backup delete shop 20261225T010000Z --confirm shop"),
		Effect:  destroys,
		Timeout: longWaitTimeout,
		Prints:  []any{model.Operation{}, api.ChangeResult{}},
	}, func(ctx context.Context, s *session, args []string) error {
		op := model.Operation{Cluster: args[0], Kind: model.OpDeleteBackup, Target: args[1]}
		return s.runBackupWork(ctx, op, "delete backup "+op.Target+" of cluster "+op.Cluster+" for good")
	})
}

// runBackupWork requests op and prints it, by default once it has ended. effect completes "this would".
func (s *session) runBackupWork(ctx context.Context, op model.Operation, effect string) error {
	if s.Bool("second") {
		op.Repository = model.SecondRepository
	}

	if s.Bool("dry-run") || s.command.Effect == destroys {
		plan, err := s.api.StartBackupWork(client.DryRun(ctx), op)
		if plan.Operation.ID != 0 && !plan.Changed {
			return s.followEarlier(ctx, plan.Operation.ID)
		}
		if err != nil || !plan.Changed || s.Bool("dry-run") {
			message := cmp.Or(plan.Message, "this would "+effect)
			return s.printChanged(api.ChangeResult{Meta: plan.Meta, Changed: plan.Changed, Message: message}, err)
		}
		if err := s.confirmByName(op.Cluster, effect); err != nil {
			return err
		}
	}

	out, err := s.api.StartBackupWork(ctx, op)
	op = out.Operation
	if err != nil || op.ID == 0 {
		return s.printChanged(api.ChangeResult{Meta: out.Meta, Message: out.Message}, err)
	}

	s.noteChange(out.Changed)
	if s.waits() {
		return s.awaitOperation(ctx, op.ID)
	}
	return s.print(op, func(w io.Writer) {
		fmt.Fprintf(w, "%s: submitted %s; follow it with pgctl operation wait %d\n", op.Cluster, op, op.ID)
	})
}

func acceptRepositoryCommand() *command {
	return clientCommand(&command{
		Name: "accept", ArgsUsage: "URL", Usage: "accept the replacement of a lost repository",
		Description: withExamples(
			"pgctl writes only to the repository that it has marked. This marks what is now at its location,\n"+
				"for all clusters. If a share is merely not mounted, mount it instead: WAL that goes\n"+
				"elsewhere leaves a gap.",
			"pgctl backup accept /mnt/backups/pgctl --host db-1"),
		Effect: modifies,
		Flags:  []cli.Flag{hostFlag("`HOST` that has the replacement (default: a Raft server)"), endpointFlag()},
		Prints: []any{api.ChangeResult{}},
	}, func(ctx context.Context, s *session, args []string) error {
		request := api.AcceptRepositoryRequest{
			Location: model.RepositoryLocation{URL: args[0], Endpoint: s.String("endpoint")},
			Host:     s.String("host"),
		}
		return s.carryOut(ctx, change{
			effect: "accept what is now at " + args[0] + " as the repository",
			send:   func(ctx context.Context) (api.ChangeResult, error) { return s.api.AcceptRepository(ctx, request) },
		})
	})
}

func scrubCommand() *command {
	return clientCommand(&command{
		Name: "scrub", ArgsUsage: "CLUSTER", Usage: "check all pages of a cluster's instances for damage",
		Description: withExamples(
			"Reads each instance from its disk, verifies the checksums, and compares it with its catalog\n"+
				"and with another instance. A damaged instance is then repaired from an intact one.\n"+
				"The command fails if it finds damage.",
			"pgctl backup scrub shop"),
		Effect:  modifies,
		Timeout: longWaitTimeout,
		Prints:  []any{api.Operations{}},
	}, scrubCluster)
}

func scrubCluster(ctx context.Context, s *session, args []string) error {
	out, err := s.api.Scrub(s.orDryRun(ctx), args[0])
	if err != nil {
		return err
	}

	s.noteChange(out.Changed)
	if s.Bool("dry-run") {
		return s.print(out, func(w io.Writer) { fmt.Fprintf(w, "this would check each instance of %s\n", args[0]) })
	}

	var failed error
	for i := 0; i < len(out.Operations) && s.waits() && ctx.Err() == nil; i++ {
		op, waitErr := s.waiter().Operation(ctx, out.Operations[i].ID)
		failed = cmp.Or(failed, waitErr)
		if op.ID != 0 {
			out.Operations[i] = op
		}
	}

	printErr := s.print(out, func(w io.Writer) {
		for _, op := range out.Operations {
			rowf(w, "%s\t%s\t%s\n", op.Target, op, op.Describe())
		}
	})
	return cmp.Or(printErr, failed, ctx.Err())
}

func listBackupsCommand() *command {
	return selectingCommand(&command{
		Name: "list", ArgsUsage: "[CLUSTER]", Usage: "list a cluster's backups, or summarize those of all clusters",
		Description: withExamples("Also shows the periods to which the cluster can be restored.",
			"pgctl backup list", "pgctl backup list shop"),
		Prints: []any{api.Backups{}, []api.ClusterStatus{}},
	}, listBackups)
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
		printSetAside(w, out.Earlier)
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
	if s.selector() != "" { // a cluster that is gone has no labels
		selected := namesOf(all.Clusters)
		earlier.Series = slices.DeleteFunc(earlier.Series, func(e api.BackupSeries) bool {
			return !slices.Contains(selected, e.Cluster)
		})
	}
	all.Clusters = api.WithEarlierSeries(all.Clusters, earlier.Series)

	return s.print(all.Clusters, func(w io.Writer) {
		fmt.Fprintln(w, "CLUSTER\tBACKUPS")
		for _, c := range all.Clusters {
			rowf(w, "%s\t%s\n", c.Name, cmp.Or(c.Backups, noBackups))
		}
		if i := all.Installation; i != nil {
			fmt.Fprintf(w, "\nsnapshots of the installation: %s\n", i.Snapshots)
			for _, p := range i.Problems {
				fmt.Fprintf(w, "%s: %s\n", p.Message, untrusted.Line(p.Reason))
			}
		}
	})
}
