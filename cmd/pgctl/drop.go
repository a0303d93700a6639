package main

import (
	"context"
	"fmt"
	"slices"

	"github.com/urfave/cli/v2"

	"github.com/pgctl/pgctl/api/client"
	"github.com/pgctl/pgctl/model"
)

func dropCommand() *cli.Command {
	subcommand := func(kind, description string) *cli.Command {
		return &cli.Command{
			Name: kind, ArgsUsage: "CLUSTER NAME", Usage: "drop a " + kind + " that is no longer declared",
			Description: withExamples(description+"\nPrompts for the name as confirmation; in scripts, use --yes NAME.",
				"pgctl drop "+kind+" shop legacy"),
			Flags: slices.Concat([]cli.Flag{
				&cli.StringFlag{Name: "yes", Usage: "confirm with the " + kind + "'s `NAME` instead of being prompted"},
			}, clientFlags()),
			BashComplete: completeClusters,
			Action: clientAction("CLUSTER NAME", func(ctx context.Context, s *session, args []string) error {
				return dropObject(ctx, s, kind, args[0], args[1])
			}),
		}
	}
	return &cli.Command{
		Name: "drop", Usage: "drop a database or role",
		Subcommands: []*cli.Command{
			subcommand("database", "Deletes the data for good. Refused while sessions are connected to the database."),
			subcommand("role", "Refused while the role owns objects or has privileges."),
		},
	}
}

func dropObject(ctx context.Context, s *session, kind, cluster, name string) error {
	detail, err := s.api.Cluster(ctx, cluster, client.ReadOptions{})
	if err != nil {
		return err
	}
	confirmation := s.String("yes")
	if confirmation == "" && isTerminal() {
		confirmation = s.ask(fmt.Sprintf("This cannot be undone. Type the name of %s %s to drop it from %s: ",
			kind, name, cluster))
	}
	if confirmation != name {
		return model.Errorf(model.CodeRefused, "dropping %s %s requires its name as confirmation", kind, name).
			WithHint("nothing was dropped; use --yes %s to confirm", name)
	}
	for _, i := range detail.Instances {
		if detail.Leadership != nil && i.Incarnation == detail.Leadership.Primary {
			return s.printChanged(s.api.Drop(ctx, i.Name, kind, name))
		}
	}
	return model.Errorf(model.CodeUnavailable, "cluster %s has no primary", cluster)
}
