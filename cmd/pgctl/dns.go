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

func dnsGroup() *command {
	return group("dns", "list the DNS names of clusters, or send them to an existing DNS server",
		dnsListCommand(), dnsEnableUpdatesCommand(), dnsDisableUpdatesCommand())
}

func dnsListCommand() *command {
	return clientCommand(&command{
		Name: "list", Usage: "list the names of all clusters",
		Description: withExamples(
			"Every daemon serves the names, by default on port 7453. Settings select the zone and the formats.",
			"pgctl system dns list",
			"pgctl system setting set db_hosted_zone db.example.org"),
		Prints: []any{api.DNS{}},
	}, showAction((*client.Client).DNS, printDNSNames))
}

func dnsEnableUpdatesCommand() *command {
	return clientCommand(&command{
		Name: "enable-updates", ArgsUsage: "ADDRESS[:PORT]", Usage: "send the names to a server (RFC 2136)",
		Description: withExamples(
			"Tries the key before storing it, encrypted. It never changes a name that it did not create.",
			"pgctl system dns enable-updates 10.0.0.53 --tsig-key-file pgctl.key"),
		Effect: modifies,
		Flags: []cli.Flag{
			&cli.StringFlag{Name: "tsig-key-file", Usage: "`FILE` with the TSIG key, as tsig-keygen writes it"},
		},
		Prints: []any{api.ChangeResult{}},
	}, enableDNSUpdates)
}

func dnsDisableUpdatesCommand() *command {
	return clientCommand(&command{
		Name: "disable-updates", Usage: "stop sending updates",
		Description: withExamples(
			"The records remain on the server, and no longer follow a failover.",
			"pgctl system dns disable-updates"),
		Effect: modifies,
		Prints: []any{api.ChangeResult{}},
	}, func(ctx context.Context, s *session, _ []string) error {
		return s.carryOut(ctx, change{effect: "stop sending DNS updates", send: s.api.DisableDNSUpdates})
	})
}

func printDNSNames(s *session, out api.DNS) error {
	return s.print(out, func(w io.Writer) {
		fmt.Fprintln(w, "CLUSTER\tPRIMARY\tREPLICAS\tPORT")
		for _, c := range out.Clusters {
			rowf(w, "%s\t%s\t%s\t%d\n", c.Cluster, orDash(c.Primary), orDash(c.Replica), c.Port)
		}
		if out.UpdateServer != "" {
			fmt.Fprintf(w, "\nThe names are also sent to %s.\n", out.UpdateServer)
		}
	})
}

func enableDNSUpdates(ctx context.Context, s *session, args []string) error {
	if s.String("tsig-key-file") == "" {
		return usageError("--tsig-key-file is required").
			WithHint("create a key with: (umask 077 && tsig-keygen pgctl > pgctl.key)")
	}

	text, err := os.ReadFile(s.String("tsig-key-file"))
	if err != nil {
		return model.Invalid("tsig-key-file", "%w", err)
	}
	updates, err := dns.ParseKeyFile(string(text))
	if err != nil {
		return err
	}

	updates.Server = args[0]
	return s.carryOut(ctx, change{
		effect: "send the names of all clusters to " + updates.Server,
		send:   func(ctx context.Context) (api.ChangeResult, error) { return s.api.EnableDNSUpdates(ctx, updates) },
	})
}
