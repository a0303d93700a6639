package main

import (
	"context"
	"fmt"

	"github.com/pgctl/pgctl/api/client"
	"github.com/pgctl/pgctl/model"
)

func dropCommand() *command {
	subcommand := func(kind, description string) *command {
		return clientCommand(&command{
			Name: kind, ArgsUsage: "CLUSTER NAME", Usage: "drop a " + kind + " that is no longer declared",
			Description: withExamples(description+"\nPrompts for confirmation; in scripts, use --confirm CLUSTER.",
				"pgctl drop "+kind+" shop legacy"),
			Flags: confirmFlags(),
		}, func(ctx context.Context, s *session, args []string) error {
			return dropObject(ctx, s, kind, args[0], args[1])
		})
	}

	return &command{
		Name: "drop", Usage: "drop a database or role",
		Subcommands: []*command{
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
	s.warnOfClients(ctx, cluster, kind, name)
	if err := s.confirmByName(cluster, fmt.Sprintf("drop %s %s from %s for good", kind, name, cluster)); err != nil {
		return err
	}

	for _, i := range detail.Instances {
		if detail.Leadership != nil && i.Incarnation == detail.Leadership.Primary {
			return s.printChanged(s.api.Drop(ctx, i.Name, kind, name))
		}
	}
	return model.Errorf(model.CodeUnavailable, "cluster %s has no primary", cluster)
}
