package main

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"maps"
	"slices"

	"github.com/urfave/cli/v2"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/api/client"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/provision/contexts"
)

// Values of --format.
const (
	dsnURL      = "url"
	dsnKeywords = "keywords"
	dsnService  = "service"
)

func dsnCommand() *command {
	return selectingCommand(&command{
		Name: "dsn", ArgsUsage: "[CLUSTER...]", Usage: "print a connection string or service file, without the password",
		Description: withExamples(
			"The string remains valid after a failover. It uses the cluster's virtual IP or DNS name if there\n"+
				"is one, and otherwise lists all instances and lets the driver find the primary.\n\n"+
				"The server must prove who it is. Where the driver, the role or the pooler lacks channel binding, the\n"+
				"string names a CA certificate, which is saved beside pgctl's configuration and must go with it.\n\n"+
				"--format service prints a libpq connection service file with the services CLUSTER and CLUSTER-repl,\n"+
				"for the given clusters or for all that have instances. If the choice of a database is open,\n"+
				"each gets its own: CLUSTER/DATABASE. The other formats take one cluster.",
			"pgctl dsn shop",
			"pgctl dsn shop --driver jdbc --replica",
			"pgctl dsn shop --driver node-postgres --pooler --sslrootcert /etc/shop/ca.pem",
			"pgctl dsn --format service > ~/.pg_service.conf"),
		Flags: append(targetFlags(),
			&cli.StringFlag{Name: "driver", Value: string(api.DriverLibpq), Usage: "write it for " + oneOf(api.Drivers...)},
			formatFlag("write it as "+oneOf(dsnURL, dsnKeywords, dsnService)+" (default: url)"),
			poolerFlag("connect through the cluster's connection pooler"),
			&cli.StringFlag{Name: "via", Usage: "address the cluster by " + oneOf(api.Vias...) + " (default: the best it has)"},
			&cli.StringFlag{
				Name:  "sslrootcert",
				Usage: "verify the server against the CA certificate in `FILE` on the client; see pgctl access certificate ca",
			},
			&cli.BoolFlag{Name: "no-verify", Usage: "need no CA certificate, even if the server then proves nothing"},
			&cli.BoolFlag{Name: "stable", Usage: "print the same string whichever instance is the primary or lags"},
			&cli.BoolFlag{Name: "bulk", Usage: "use long TCP timeouts, for COPY and restores; delays noticing a dead host"},
		),
		Prints: []any{api.DSN{}, []connectionService{}},
	}, printDSN)
}

func printDSN(ctx context.Context, s *session, args []string) error {
	request := api.DSNRequest{
		Target:   s.target(),
		Driver:   api.Driver(s.String("driver")),
		Pooler:   s.Bool("pooler"),
		Via:      api.Via(s.String("via")),
		RootCert: s.String("sslrootcert"),
		Bulk:     s.Bool("bulk"),
		Stable:   s.Bool("stable"),
	}

	format := cmp.Or(s.String("format"), dsnURL)
	switch {
	case s.Bool("no-verify") && request.RootCert != "":
		return usageError("--no-verify cannot be combined with --sslrootcert")
	case format == dsnService:
		return s.printServiceFile(ctx, args, request)
	case format != dsnURL && format != dsnKeywords:
		return usageError("unknown format %q", format).At("format").WithHint("use url, keywords or service")
	case len(args) == 0:
		return usageError("missing argument CLUSTER").WithHint("only --format service covers all clusters")
	case len(args) > 1:
		return usageError("only --format service takes several clusters")
	}

	out, err := s.api.VerifiedDSN(ctx, args[0], request, s.caSaver())
	if err != nil {
		return err
	}

	text := out.DSN
	if format == dsnKeywords {
		text = out.Keywords
		if text == "" {
			return usageError("%s has no keyword/value format", out.Driver)
		}
	}

	s.adviseOn(out)
	return s.print(out, func(w io.Writer) { fmt.Fprintln(w, text) })
}

// caSaver returns nil for --no-verify.
func (s *session) caSaver() client.SaveCA {
	if s.Bool("no-verify") {
		return nil
	}
	return func(certificates string) (file string, err error) {
		path, err := configPath(s.Context)
		if err == nil {
			file, err = contexts.SaveClientCA(path, certificates)
		}
		if err != nil {
			return "", model.Errorf(model.CodeInvalid, "failed to save the CA certificate that the string needs: %w", err).
				WithHint("save the output of pgctl access certificate ca, and name that file with --sslrootcert")
		}
		return file, nil
	}
}

// adviseOn prints each warning of some strings once, and the files that pgctl has saved for them.
func (s *session) adviseOn(all ...api.DSN) {
	var lines []string
	for _, d := range all {
		for _, warning := range d.Warnings {
			lines = append(lines, "warning: "+warning)
		}
		if d.RootCert != "" && !s.IsSet("sslrootcert") {
			lines = append(lines, "note: the CA certificate "+d.RootCert+" must go with the string; "+
				"for another machine or user, copy it and name the copy with --sslrootcert")
		}
	}

	for n, line := range lines {
		if !slices.Contains(lines[:n], line) {
			s.progressf("%s", line)
		}
	}
}

// connectionService is a section of pg_service.conf.
type connectionService struct {
	Name string `json:"name"`
	api.DSN
}

func (s *session) printServiceFile(ctx context.Context, clusters []string, request api.DSNRequest) error {
	if request.Driver != api.DriverLibpq || request.Replica || request.Pooler {
		return usageError("--format service cannot be combined with --driver, --replica or --pooler")
	}
	byName, err := s.api.Services(ctx, clusters, request, s.caSaver())
	if err != nil {
		return err
	}

	var services []connectionService
	for _, name := range slices.Sorted(maps.Keys(byName)) {
		services = append(services, connectionService{Name: name, DSN: byName[name]})
	}
	s.adviseOn(slices.Collect(maps.Values(byName))...)
	return s.print(services, func(w io.Writer) {
		for _, section := range services {
			fmt.Fprintf(w, "[%s]\n%s\n", section.Name, section.Service)
		}
	})
}
