package main

import (
	"context"
	"fmt"
	"strings"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/api/client"
)

func dropDatabaseCommand() *command {
	return dropCommand("database", "Deletes the data for good. Refused while sessions are connected to the database.",
		"pgctl database drop shop legacy")
}

func dropRoleCommand() *command {
	return dropCommand("role", "Refused while the role owns objects or has privileges.", "pgctl role drop shop legacy")
}

func dropCommand(kind, description, example string) *command {
	return clientCommand(&command{
		Name: "drop", ArgsUsage: "CLUSTER " + strings.ToUpper(kind), Usage: "drop a " + kind + " that is no longer declared",
		Description: withExamples(description+"\nPrompts for confirmation; in scripts, use --confirm CLUSTER.", example),
		Effect:      destroys,
		Prints:      []any{api.ChangeResult{}},
	}, func(ctx context.Context, s *session, args []string) error {
		return dropObject(ctx, s, kind, args[0], args[1])
	})
}

func dropObject(ctx context.Context, s *session, kind, cluster, name string) error {
	subject, err := s.api.Resolve(ctx, client.ClusterPrefix+cluster)
	if err != nil {
		return err
	}
	primary, err := subject.InstanceOrPrimary()
	if err != nil {
		return err
	}

	s.warnOfClients(ctx, cluster, kind, name)
	return s.carryOut(ctx, change{
		effect: fmt.Sprintf("drop %s %s from %s for good", kind, name, cluster),
		name:   cluster,
		send:   func(ctx context.Context) (api.ChangeResult, error) { return s.api.Drop(ctx, primary, kind, name) },
	})
}
