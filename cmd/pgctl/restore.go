package main

import (
	"context"
	"fmt"
	"io"
	"os"
	"slices"

	"github.com/urfave/cli/v2"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/api/client"
	manifests "github.com/pgctl/pgctl/manifest"
	"github.com/pgctl/pgctl/model"
)

func restoreCommand() *command {
	return clientCommand(&command{
		Name: "restore", ArgsUsage: "NAME", Usage: "restore a table, a database or a cluster to a point in time",
		Description: withExamples(
			"With --database, copies that database, or a --table of it, from the backups into the running cluster.\n"+
				"Nothing is overwritten: if the name is taken, the copy gets another.\n"+
				"An object that fails is skipped and named, and the exit status is 1; see pgctl operations sql.\n"+
				"With --as, creates a cluster of one instance with the data of NAME as of the target, or of now.\n"+
				"NAME may have been deleted, and the copy gets the PostgreSQL version that it had at the target.\n"+
				"With neither, replaces the data of NAME, after showing the plan and asking. It keeps serving until\n"+
				"the new data is ready. Its addresses and passwords remain, and the old data is kept for --undo.\n"+
				"Subscriptions are disabled.",
			"pgctl restore shop --before 2@0/3A000F8 --database shop --table public.orders --wait",
			"pgctl restore shop --to-time 2026-12-25T14:30:00+01:00 --as shop-restored --wait",
			"pgctl restore shop --as shop-rest --salvage --wait",
			"pgctl restore shop --as shop-test --thin --expires 8h --mask mask.sql --wait",
			"pgctl restore shop --to-time 2026-12-25T14:30:00+01:00 --wait",
			"pgctl restore shop --undo --confirm shop --wait"),
		Flags: slices.Concat([]cli.Flag{
			&cli.StringFlag{Name: "before", Usage: "stop just before the change `ID` that pgctl changes lists"},
			&cli.StringFlag{Name: "to-time", Usage: "keep the commits up to this `TIME`, with its zone"},
			&cli.StringFlag{Name: "to-lsn", Usage: "keep the WAL before this `LSN`"},
			&cli.StringFlag{Name: "backup", Usage: "begin with the base backup `ID` instead of choosing one"},
			&cli.BoolFlag{Name: "salvage", Usage: "if blocks are lost, restore the rest and name the affected tables"},
			&cli.StringFlag{Name: "database", Usage: "restore only the database `DB`, into the running cluster"},
			&cli.StringFlag{Name: "table", Usage: "with --database, restore only `SCHEMA.TABLE`"},
			&cli.StringFlag{Name: "as", Usage: "create the cluster `NEW` and leave NAME alone"},
			&cli.BoolFlag{Name: "same-spec", Usage: "with --as, keep the instances, virtual IPs, poolers and backups"},
			&cli.BoolFlag{Name: "thin", Usage: "with --as, share the blocks of a running instance; needs XFS or Btrfs"},
			&cli.StringFlag{Name: "expires", Usage: "with --as, delete the copy after `DURATION`, such as 8h or 7d"},
			&cli.PathFlag{Name: "mask", Usage: "with --as, run the psql script `FILE` before any client can connect"},
			&cli.BoolFlag{Name: "use-standby", Usage: "delete the data of a standby to make room for a restore in place"},
			&cli.BoolFlag{Name: "undo", Usage: "cancel a restore in place, or return to the data that it replaced"},
			&cli.BoolFlag{Name: "old-primary-is-dead", Usage: "assert that no instance runs on an unreachable host"},
			dryRunFlag(),
		}, confirmFlags(), waitFlags(longWaitTimeout)),
	}, runRestore)
}

func runRestore(ctx context.Context, s *session, args []string) error {
	// An unset variable in a script must not turn the command into another.
	for _, flag := range []string{"as", "before", "database", "table", "expires", "mask"} {
		if s.IsSet(flag) && s.String(flag) == "" {
			return usageError("--%s needs a value", flag)
		}
	}
	point, err := manifests.ParseTarget(s.String("to-time"), s.String("to-lsn"))
	if err != nil {
		return err
	}

	target := api.RecoveryTarget{Time: point.Time, LSN: point.LSN, Before: s.String("before"), Backup: s.String("backup")}
	target.Salvage = s.Bool("salvage")
	anySet := func(flags ...string) bool { return slices.ContainsFunc(flags, s.IsSet) }
	switch {
	case !s.IsSet("as") && anySet("same-spec", "thin", "expires", "mask"):
		return usageError("--same-spec, --thin, --expires and --mask need --as")
	case !s.IsSet("as"):
		return s.restoreInPlace(ctx, args[0], api.RestoreRequest{
			RecoveryTarget:   target,
			Database:         s.String("database"),
			Table:            s.String("table"),
			Undo:             s.Bool("undo"),
			UseStandby:       s.Bool("use-standby"),
			OldPrimaryIsDead: s.Bool("old-primary-is-dead"),
		})
	case anySet("undo", "use-standby", "old-primary-is-dead", "database", "table"):
		return usageError("--as excludes --database, --table, --undo, --use-standby and --old-primary-is-dead")
	}

	var mask []byte
	if s.IsSet("mask") {
		mask, err = os.ReadFile(s.Path("mask"))
		if err != nil {
			return err
		}
		if len(mask) == 0 {
			return usageError("%s is empty, so it would mask nothing", s.Path("mask"))
		}
	}
	return s.restoreAs(ctx, args[0], api.CloneRequest{
		Name:           s.String("as"),
		RecoveryTarget: target,
		SameSpec:       s.Bool("same-spec"),
		Thin:           s.Bool("thin"),
		Expires:        s.String("expires"),
		Mask:           string(mask),
	})
}

func (s *session) restoreInPlace(ctx context.Context, name string, request api.RestoreRequest) error {
	request.DryRun = true
	plan, err := s.api.Restore(ctx, name, request)
	if err != nil {
		return err
	}

	if err := s.printSteps(plan, name, plan.Summary, plan.Steps); err != nil || s.Bool("dry-run") {
		return err
	}
	if request.Database == "" {
		if err := s.confirmByName(name, "replace the data of cluster "+name+" (--as NEW would leave it alone)"); err != nil {
			return err
		}
	}

	request.DryRun = false
	request.Revision = plan.Revision
	plan, err = s.api.Restore(ctx, name, request)
	if err != nil {
		return err
	}
	return s.follow(ctx, plan.Operation)
}

// printSteps prints the plan of a restore or an upgrade.
func (s *session) printSteps(plan any, cluster, summary string, steps []string, notes ...string) error {
	return s.print(plan, func(w io.Writer) {
		fmt.Fprintf(w, "cluster %s: %s\n", cluster, summary)
		for i, step := range steps {
			fmt.Fprintf(w, "  %d. %s\n", i+1, step)
		}
		for _, note := range notes {
			fmt.Fprintf(w, "  note: %s\n", note)
		}
	})
}

func (s *session) restoreAs(ctx context.Context, source string, request api.CloneRequest) error {
	name := request.Name
	clone, err := s.api.CloneManifest(ctx, source, request)
	if err != nil {
		return err
	}

	existing, err := s.api.Cluster(ctx, name, client.ReadOptions{})
	switch {
	case err == nil && existing.Cluster.Deleted != nil:
		return model.Errorf(model.CodeConflict, "cluster %s is deleted, but its data is still kept", name).
			WithHint("choose another name, or discard that data with pgctl delete %s --keep 0", name)
	case err == nil:
		return model.Errorf(model.CodeConflict, "cluster %s already exists", name).WithHint("choose another name")
	case model.CodeOf(err) != model.CodeNotFound:
		return err
	}

	result, err := s.api.Apply(ctx, "restore", []byte(clone.Manifest), s.Bool("dry-run"))
	if err != nil {
		return err
	}

	if err := s.print(result.Clusters, func(w io.Writer) { printPlans(w, result.Clusters) }); err != nil {
		return err
	}
	if result.DryRun {
		return nil
	}
	return s.followClone(ctx, name, result.Index)
}

// followClone follows the copy into a cluster, if that is in progress or began at the given store index.
func (s *session) followClone(ctx context.Context, name string, index uint64) error {
	all, err := s.api.Operations(ctx, name, client.ReadOptions{Consistent: true})
	for _, op := range all.Operations {
		if (op.Kind == model.OpClone || op.Kind == model.OpCopy) && (op.Active() || op.Index == index) {
			return s.follow(ctx, op.ID)
		}
	}
	return err
}

func cloneCommand() *command { return &command{Name: "clone"} } // TODO
