package main

import (
	"context"
	"fmt"
	"io"
	"slices"

	"github.com/urfave/cli/v2"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/api/client"
	"github.com/pgctl/pgctl/model"
	manifests "github.com/pgctl/pgctl/provision/manifest"
)

func restoreCommand() *cli.Command {
	return clusterCommand(&cli.Command{
		Name: "restore", ArgsUsage: "NAME", Usage: "restore a cluster to a point in time, in place or as a new cluster",
		Description: withExamples(
			"With --as, creates a cluster with the spec of NAME and its data as of the target, or of now.\n"+
				"NAME may have been deleted, and the copy gets the PostgreSQL version that it had at the target.\n"+
				"Without it, stops NAME and replaces its data, after showing the plan and asking. Its addresses\n"+
				"and passwords remain, and the old data is kept for --undo. Subscriptions are disabled.",
			"pgctl restore shop --to-time 2026-12-25T14:30:00+01:00 --as shop-restored --wait",
			"pgctl restore shop --to-time 2026-12-25T14:30:00+01:00 --wait",
			"pgctl restore shop --undo --confirm shop --wait"),
		Flags: slices.Concat([]cli.Flag{
			&cli.StringFlag{Name: "as", Usage: "create the cluster `NEW` and leave NAME alone"},
			&cli.StringFlag{Name: "to-time", Usage: "keep the commits up to this `TIME`, with its zone"},
			&cli.StringFlag{Name: "to-lsn", Usage: "keep the WAL before this `LSN`"},
			&cli.StringFlag{Name: "backup", Usage: "begin with the base backup `ID` instead of choosing one"},
			&cli.BoolFlag{Name: "undo", Usage: "cancel a restore in place, or return to the data that it replaced"},
			&cli.BoolFlag{Name: "old-primary-is-dead", Usage: "assert that no instance runs on an unreachable host"},
			dryRunFlag(),
		}, confirmFlags(), waitFlags(longWaitTimeout)),
	}, restore)
}

func restore(ctx context.Context, s *session, args []string) error {
	target, err := manifests.ParseTarget(s.String("to-time"), s.String("to-lsn"))
	switch {
	case err != nil:
		return err
	case !s.IsSet("as"):
		return s.restoreInPlace(ctx, args[0], api.RestoreRequest{
			Time: target.Time, LSN: target.LSN, Undo: s.Bool("undo"), OldPrimaryIsDead: s.Bool("old-primary-is-dead"),
			Backup: s.String("backup"),
		})
	case s.String("as") == "" || s.Bool("undo") || s.Bool("old-primary-is-dead"):
		return usageError("--as needs a name, and excludes --undo and --old-primary-is-dead")
	}
	return s.restoreAs(ctx, args[0], api.CloneRequest{
		Name: s.String("as"), Time: target.Time, LSN: target.LSN, Backup: s.String("backup"),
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
	if err := s.confirmByName(name, "replace the data of cluster "+name+" (--as NEW would leave it alone)"); err != nil {
		return err
	}
	request.DryRun, request.Revision = false, plan.Revision
	if plan, err = s.api.Restore(ctx, name, request); err != nil {
		return err
	}
	return s.follow(ctx, plan.Operation)
}

// printSteps prints the plan of a restore or an upgrade.
func (s *session) printSteps(plan any, cluster, summary string, steps []string) error {
	return s.print(plan, func(w io.Writer) {
		fmt.Fprintf(w, "cluster %s: %s\n", cluster, summary)
		for i, step := range steps {
			fmt.Fprintf(w, "  %d. %s\n", i+1, step)
		}
	})
}

func (s *session) restoreAs(ctx context.Context, source string, request api.CloneRequest) error {
	name := request.Name
	clone, err := s.api.CloneManifest(ctx, source, request)
	if err != nil {
		return err
	}
	if existing, err := s.api.Cluster(ctx, name, client.ReadOptions{}); err == nil && existing.Cluster.Deleted != nil {
		return model.Errorf(model.CodeConflict, "cluster %s is deleted, but its data is still kept", name).
			WithHint("choose another name, or discard that data with pgctl delete %s --keep 0", name)
	} else if err == nil {
		return model.Errorf(model.CodeConflict, "cluster %s already exists", name).WithHint("choose another name")
	} else if model.CodeOf(err) != model.CodeNotFound {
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
		if op.Kind == model.OpClone && (op.Active() || op.Index == index) {
			return s.follow(ctx, op.ID)
		}
	}
	return err
}
