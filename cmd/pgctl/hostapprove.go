package main

import (
	"context"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/api/client"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/model/approval"
)

func hostApproveCommand() *command {
	return clientCommand(&command{
		Name: "approve", ArgsUsage: "HOST", Usage: "accept what a host's configuration says about it",
		Description: withExamples(
			"Its data center, labels, server policy and witness flag decide which instances it gets, and\n"+
				"whether it may get the secret key. For hosts in a host list, pgctl up approves those.",
			"pgctl host approve db-4"),
		Effect: disrupts,
		Prints: []any{api.ChangeResult{}},
	}, approveHost)
}

func approveHost(ctx context.Context, s *session, args []string) error {
	known, err := s.api.Hosts(ctx, client.ReadOptions{Consistent: true})
	if err != nil {
		return err
	}

	var names []string
	for _, h := range known.Hosts {
		names = append(names, h.Name)
		if h.Name != args[0] {
			continue
		}

		traits := h.DeclaredTraits()
		return s.carryOut(ctx, change{
			effect: "give " + h.Name + " " + approval.Describe(traits),
			name:   h.Name,
			send:   func(ctx context.Context) (api.ChangeResult, error) { return s.api.ApproveHost(ctx, h.Name, traits) },
		})
	}
	return model.Errorf(model.CodeNotFound, "host %s not found", args[0]).Suggest(args[0], names)
}
