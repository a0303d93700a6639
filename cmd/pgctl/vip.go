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

func vipCommand() *command {
	return &command{
		Name: "vip", Usage: "manage the address pools of virtual IPs",
		Subcommands: []*command{{
			Name: "pool", Usage: "add, list or remove address pools",
			Subcommands: []*command{
				clientCommand(&command{
					Name: "add", ArgsUsage: "NAME RANGE", Usage: "reserve a range of addresses for virtual IPs",
					Description: withExamples(
						"The range must be in a subnet of the hosts, and outside any DHCP range. Clusters with\n"+
							"enableMasterLoadBalancer and the like get one address in each subnet that has a pool.",
						"pgctl vip pool add fra 10.0.1.100-10.0.1.150", "pgctl vip pool add fra6 fd00:1::100/120"),
				}, func(ctx context.Context, s *session, args []string) error {
					return s.printChanged(s.api.AddVirtualIPPool(ctx, api.VirtualIPPoolRequest{Name: args[0], Range: args[1]}))
				}),
				clientCommand(&command{
					Name: "list", Usage: "list pools; -o json includes the allocated addresses",
				}, showAction((*client.Client).VirtualIPPools, printVirtualIPPools)),
				clientCommand(&command{
					Name: "remove", ArgsUsage: "NAME", Usage: "remove a pool that no cluster uses",
				}, changeAction("TODO %s", (*client.Client).RemoveVirtualIPPool)),
			},
		}, {
			Name: "guard", Hidden: true, ArgsUsage: "FILE", Usage: "remove this host's dead or outdated virtual IPs",
			Action: func(c *cli.Context) error { return vipguard.Run(c.Context, c.Args().First(), slog.Default()) },
		}},
	}
}

func printVirtualIPPools(s *session, out api.VirtualIPPools) error {
	return s.print(out.Pools, func(w io.Writer) {
		fmt.Fprintln(w, "NAME\tRANGE\tSUBNET\tALLOCATED\tHOSTS")
		for _, p := range out.Pools {
			fmt.Fprintf(w, "%s\t%s-%s\t%s\t%d\t%s\n",
				p.Name, p.First, p.Last, p.Subnet, len(p.Allocated), orDash(strings.Join(p.Hosts, ",")))
		}
	})
}
