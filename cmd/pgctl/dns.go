package main

import (
	"context"
	"fmt"
	"io"
	"os"

	"github.com/urfave/cli/v2"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/api/client"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/discovery/dns"
)

func dnsCommand() *command {
	return &command{
		Name: "dns", Usage: "list the DNS names of clusters, or send them to an existing DNS server",
		Description: withExamples(
			"Every daemon serves the names, by default on port 7453. Settings select the zone and the formats.",
			"pgctl dns list",
			"pgctl settings set db_hosted_zone db.example.org"),
		Subcommands: []*command{
			clientCommand(&command{
				Name: "list", Usage: "list the names of all clusters",
			}, showAction((*client.Client).DNS, printDNSNames)),
			clientCommand(&command{
				Name: "enable-updates", ArgsUsage: "SERVER[:PORT]", Usage: "send the names to a server (RFC 2136)",
				Description: withExamples(
					"Tries the key before storing it, encrypted. pgctl never changes a name that it did not create.",
					"pgctl dns enable-updates 10.0.0.53 --key-file pgctl.key"),
				Flags: []cli.Flag{
					&cli.StringFlag{Name: "key-file", Usage: "`FILE` with the TSIG key, as tsig-keygen writes it"},
				},
			}, enableDNSUpdates),
			clientCommand(&command{
				Name: "disable-updates", Usage: "stop sending updates; the records remain",
			}, func(ctx context.Context, s *session, _ []string) error {
				return s.printChanged(s.api.DisableDNSUpdates(ctx))
			}),
		},
	}
}

func printDNSNames(s *session, out api.DNS) error {
	return s.print(out, func(w io.Writer) {
		fmt.Fprintln(w, "CLUSTER\tPRIMARY\tREPLICAS\tPORT")
		for _, c := range out.Clusters {
			fmt.Fprintf(w, "%s\t%s\t%s\t%d\n", c.Cluster, orDash(c.Primary), orDash(c.Replica), c.Port)
		}
		if out.UpdateServer != "" {
			fmt.Fprintf(w, "\nThe names are also sent to %s.\n", out.UpdateServer)
		}
	})
}

func enableDNSUpdates(ctx context.Context, s *session, args []string) error {
	if s.String("key-file") == "" {
		return usageError("--key-file is required").WithHint("create a key with: tsig-keygen pgctl > pgctl.key")
	}

	text, err := os.ReadFile(s.String("key-file"))
	if err != nil {
		return model.Invalid("key-file", "%w", err)
	}
	updates, err := dns.ParseKeyFile(string(text))
	if err != nil {
		return err
	}

	updates.Server = args[0]
	return s.printChanged(s.api.EnableDNSUpdates(ctx, updates))
}
