package main

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"slices"

	"github.com/urfave/cli/v2"

	"github.com/pgctl/pgctl/node/api"
	"github.com/pgctl/pgctl/node/api/client"
	"github.com/pgctl/pgctl/node/api/client/wait"
	"github.com/pgctl/pgctl/node/model"
)

func deleteCommand() *cli.Command {
	return &cli.Command{
		Name: "delete", ArgsUsage: "NAME", Usage: "stop a cluster and remove its data after a retention period",
		Description: withExamples(
			"Prompts for the cluster name as confirmation; in scripts, use --yes NAME. During the\n"+
				"retention period, pgctl undelete restores the cluster.",
			"pgctl delete shop",
			"pgctl delete shop --yes shop --keep 12h"),
		Flags: slices.Concat([]cli.Flag{
			&cli.StringFlag{Name: "yes", Usage: "confirm with the cluster `NAME` instead of being prompted"},
			&cli.StringFlag{Name: "keep", Value: "7d", Usage: "keep the data for `DURATION`, such as 12h or 1d12h"},
		}, waitFlags(), clientFlags()),
		BashComplete: completeClusters,
		Action:       action("NAME", deleteCluster),
	}
}

func deleteCluster(ctx context.Context, s *session, args []string) error {
	name := args[0]
	keep, err := api.ParseDuration(s.String("keep"), "keep")
	if err != nil {
		return err
	}
	detail, err := s.api.Cluster(ctx, name, client.Read{})
	if err != nil {
		return err
	}
	if detail.Cluster.Deleted != nil && !s.IsSet("keep") {
		s.say("cluster %s is already deleted; use --keep to change the retention period", name)
		if !s.Bool("wait") {
			return nil
		}
		return s.waiter().Healthy(ctx, name, detail.Index)
	}
	again := s.String("yes")
	if again == "" {
		if !terminal() {
			return model.Errorf(model.CodeRefused, "deleting cluster %s requires confirmation", name).
				WithHint("nothing was deleted; use --yes %s to confirm", name)
		}
		again = s.ask(fmt.Sprintf("Cluster %s with %d instances will be stopped and removed after %s.\n"+
			"Type its name to delete it: ", name, len(detail.Instances), api.FormatDuration(keep)))
	}
	if again != name {
		return model.Errorf(model.CodeRefused, "%q does not match %q: nothing was deleted", again, name)
	}
	out, err := s.api.Delete(ctx, name, keep)
	if err := s.changed(out, err); err != nil || !s.Bool("wait") {
		return err
	}
	return s.waiter().Healthy(ctx, name, out.Index)
}

// printChanged prints the response of a modifying API call, or returns the call's error.
func (s *session) changed(out api.Changed, err error) error {
	if err != nil {
		return err
	}
	return s.print(out, func(w io.Writer) { fmt.Fprintln(w, out.Message) })
}

func undeleteCommand() *cli.Command {
	return &cli.Command{
		Name: "undelete", ArgsUsage: "NAME", Usage: "restore a deleted cluster within its retention period",
		Flags: slices.Concat(waitFlags(), clientFlags()), BashComplete: completeClusters,
		Action: action("NAME", func(ctx context.Context, s *session, args []string) error {
			out, err := s.api.Undelete(ctx, args[0])
			if err := s.changed(out, err); err != nil || !s.Bool("wait") {
				return err
			}
			return s.waiter().Healthy(ctx, args[0], out.Index)
		}),
	}
}

func switchoverCommand() *cli.Command {
	return &cli.Command{
		Name: "switchover", ArgsUsage: "NAME", Usage: "move the primary role to a standby without data loss",
		Description: withExamples("Requires a running primary. If the primary is lost, see pgctl failover.",
			"pgctl switchover shop --wait",
			"pgctl switchover shop --to shop-2 --at 03:00"),
		Flags: slices.Concat([]cli.Flag{
			&cli.StringFlag{Name: "to", Usage: "`INSTANCE` to promote (default: the best standby)"},
		}, scheduleFlags(), waitFlags(), clientFlags()),
		BashComplete: completeClusters,
		Action: action("NAME", func(ctx context.Context, s *session, args []string) error {
			if s.Bool("cancel") || s.String("at") != "" {
				return s.schedule(ctx, args[0], api.Order{Do: api.OrderSwitchover, Instance: s.String("to")})
			}
			if s.Bool("wait") {
				wait.ForElection(ctx, s.api, args[0])
			}
			return s.move(ctx, args[0], func() (api.Changed, error) {
				return s.api.Switchover(ctx, args[0], s.String("to"))
			})
		}),
	}
}

func failoverCommand() *cli.Command {
	return &cli.Command{
		Name: "failover", ArgsUsage: "NAME --to INSTANCE", Usage: "promote an instance when the primary is lost",
		Description: withExamples(
			"Refused while the primary is healthy. --allow-data-loss may discard acknowledged commits;\n"+
				"use it only if the missing instances are permanently lost. The old primary must then be\n"+
				"confirmed as stopped, either by its daemon or with --old-primary-is-dead.",
			"pgctl failover shop --to shop-2 --wait",
			"pgctl failover shop --to shop-2 --allow-data-loss --old-primary-is-dead"),
		Flags: slices.Concat([]cli.Flag{
			&cli.StringFlag{Name: "to", Usage: "`INSTANCE` to promote"},
			&cli.BoolFlag{Name: "allow-data-loss", Usage: "accept the loss of acknowledged commits"},
			&cli.BoolFlag{
				Name: "old-primary-is-dead", Aliases: []string{"old-leader-is-dead"},
				Usage: "assert that the old primary is not running",
			},
		}, waitFlags(), clientFlags()),
		BashComplete: completeClusters,
		Action: action("NAME", func(ctx context.Context, s *session, args []string) error {
			if s.String("to") == "" {
				return usageError("no instance to promote specified").At("to").
					WithHint("use --to INSTANCE; pgctl show %s lists the instances and their LSNs", args[0])
			}
			return s.move(ctx, args[0], func() (api.Changed, error) {
				return s.api.Failover(ctx, args[0], api.Move{
					To:               s.String("to"),
					AllowDataLoss:    s.Bool("allow-data-loss"),
					OldPrimaryIsDead: s.Bool("old-primary-is-dead"),
				})
			})
		}),
	}
}

// changePrimary submits a switchover or failover. With --wait it returns once the new primary accepts
// connections, and fails if that is not the instance given by --to.
func (s *session) move(ctx context.Context, name string, order func() (api.Changed, error)) error {
	before, err := s.api.Cluster(ctx, name, client.Read{})
	if err != nil {
		return err
	}
	out, err := order()
	if err := s.changed(out, err); err != nil || !s.Bool("wait") {
		return err
	}
	var epoch model.Epoch
	if before.Leadership != nil {
		epoch = before.Leadership.Epoch
	}
	leader, err := s.waiter().NewPrimary(ctx, name, max(out.Index, 1)-1, epoch)
	if to := s.String("to"); err == nil && to != "" && leader != to {
		return model.Errorf(model.CodeConflict, "%s became primary instead of %s", leader, to).
			WithHint("see pgctl events %s", name)
	}
	return err
}

func eventsCommand() *cli.Command {
	return &cli.Command{
		Name: "events", ArgsUsage: "[NAME]", Usage: "show the event log or the audit log",
		Description: withExamples("Shows the events of one cluster or, without NAME, of all clusters and hosts.",
			"pgctl events shop --follow",
			"pgctl events --audit"),
		Flags: slices.Concat([]cli.Flag{
			&cli.BoolFlag{Name: "follow", Usage: "keep printing new events"},
			&cli.Uint64Flag{Name: "after", Usage: "show only events after `INDEX`"},
			&cli.BoolFlag{Name: "audit", Usage: "show the audit log of API requests instead"},
		}, clientFlags()),
		BashComplete: completeClusters,
		Action:       action("[NAME]", events),
	}
}

func events(ctx context.Context, s *session, args []string) error {
	if s.Bool("audit") {
		return s.audit(ctx, args)
	}
	name := ""
	if len(args) == 1 {
		name = args[0]
	}
	out, err := s.api.Events(ctx, name, s.Uint64("after"))
	if err != nil {
		return err
	}
	if !s.Bool("follow") {
		return s.print(out.Events, func(w io.Writer) {
			for _, e := range out.Events {
				printEvent(w, e)
			}
		})
	}
	s.quiet.Stop()
	after := out.Index
	for _, e := range out.Events {
		if err := s.printOne(e); err != nil {
			return err
		}
		after = max(after, e.Index)
	}
	return s.api.Follow(ctx, name, after, s.printOne)
}

// printStreamEvent prints one event of a stream as a line of text, a line of JSON or a YAML document.
func (s *session) printOne(e model.Event) error {
	switch s.format {
	case "json":
		s.quiet.Stop()
		return json.NewEncoder(s.App.Writer).Encode(e)
	case "yaml":
		fmt.Fprintln(s.App.Writer, "---")
	}
	return s.print(e, func(w io.Writer) { printEvent(w, e) })
}

func printEvent(w io.Writer, e model.Event) {
	fmt.Fprintf(w, "%s  %s\n", e.At.UTC().Format("2006-01-02T15:04:05.000Z"), wait.FormatEvent(e))
}
