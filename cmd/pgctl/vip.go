package main

import (
	"context"
	"fmt"
	"io"
	"log/slog"
	"strings"

	"github.com/urfave/cli/v2"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/api/client"
	"github.com/pgctl/pgctl/system/vipguard"
)

func vipGroup() *command {
	return group("vip", "add, list or remove the address pools of virtual IPs",
		vipAddCommand(), vipListCommand(), vipRemoveCommand())
}

func vipAddCommand() *command {
	return clientCommand(&command{
		Name: "add", ArgsUsage: "NEW-POOL RANGE", Usage: "reserve a range of addresses for virtual IPs",
		Description: withExamples(
			"The range must be in a subnet of the hosts, and outside any DHCP range. Clusters with\n"+
				"enableMasterLoadBalancer and the like get one address in each subnet that has a pool.",
			"pgctl system vip add fra 10.0.1.100-10.0.1.150",
			"pgctl system vip add fra6 fd00:1::100/120"),
		Effect: modifies,
		Prints: []any{api.ChangeResult{}},
	}, addVirtualIPPool)
}

func vipListCommand() *command {
	return clientCommand(&command{
		Name: "list", Usage: "list pools",
		Description: withExamples(
			"With -o json, it includes the allocated addresses.",
			"pgctl system vip list"),
		Prints: []any{[]api.VirtualIPPoolDetail{}},
	}, showAction((*client.Client).VirtualIPPools, printVirtualIPPools))
}

func vipRemoveCommand() *command {
	return clientCommand(&command{
		Name: "remove", ArgsUsage: "POOL", Usage: "remove a pool that no cluster uses",
		Description: withExamples(
			"Its addresses are then free for other uses.",
			"pgctl system vip remove fra"),
		Effect: modifies,
		Prints: []any{api.ChangeResult{}},
	}, changeAction("remove pool %s", (*client.Client).RemoveVirtualIPPool))
}

// vipGuardGroup is run by the daemon.
func vipGuardGroup() *command {
	return group("vip", "guard this host's virtual IPs", &command{
		Name: "guard", Hidden: true, ArgsUsage: "FILE", Usage: "remove this host's dead or outdated virtual IPs",
		Action: func(c *cli.Context) error { return vipguard.Run(c.Context, c.Args().First(), slog.Default()) },
	})
}

func addVirtualIPPool(ctx context.Context, s *session, args []string) error {
	pool := api.VirtualIPPoolRequest{Name: args[0], Range: args[1]}
	return s.carryOut(ctx, change{
		effect: "reserve " + pool.Range + " as pool " + pool.Name,
		send:   func(ctx context.Context) (api.ChangeResult, error) { return s.api.AddVirtualIPPool(ctx, pool) },
	})
}

func printVirtualIPPools(s *session, out api.VirtualIPPools) error {
	return s.print(out.Pools, func(w io.Writer) {
		fmt.Fprintln(w, "NAME\tRANGE\tSUBNET\tALLOCATED\tHOSTS")
		for _, p := range out.Pools {
			rowf(w, "%s\t%s-%s\t%s\t%d\t%s\n",
				p.Name, p.First, p.Last, p.Subnet, len(p.Allocated), orDash(strings.Join(p.Hosts, ",")))
		}
	})
}
