package main

import (
	"context"
	"io"

	"github.com/pgctl/pgctl/provision/fleet"
)

func hostUninstallCommand() *command {
	return &command{
		Name: "uninstall", ArgsUsage: "HOST...", Usage: "remove pgctl from hosts, and keep all data",
		Description: withExamples(
			"Connects over SSH like pgctl up. A host must have no instances and be no Raft server. To end\n"+
				"an installation without clusters, name all its hosts. PostgreSQL, released clusters, data\n"+
				"directories, their owners, volumes and backup repositories stay.",
			"pgctl host uninstall db-4 --dry-run", "pgctl host uninstall db-1 db-2 db-3"),
		Effect: disrupts,
		Prints: []any{[]fleet.HostPlan{}},
		Flags:  fleetFlags(),
		Run:    uninstallHosts,
	}
}

func uninstallHosts(ctx context.Context, s *session, hosts []string) error {
	inventory, err := s.readInventory()
	if err != nil {
		return err
	}

	return fleet.Uninstall(ctx, fleet.UninstallOptions{
		Options:   s.sshOptions(),
		Inventory: inventory,
		Hosts:     hosts,
		ShowPlan: func(plans []fleet.HostPlan) error {
			return s.print(plans, func(w io.Writer) {
				for _, p := range plans {
					if len(p.Steps) == 0 {
						rowf(w, "%s\tnothing to do\n", p.Host)
					}
					for _, step := range p.Steps {
						rowf(w, "%s\t%s\n", p.Host, step)
					}
				}
			})
		},
	})
}
