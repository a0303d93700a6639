package main

import (
	"context"
	"fmt"
	"io"
	"strings"

	"github.com/urfave/cli/v2"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/api/client"
)

func teamCommand() *command {
	return &command{
		Name: "team", Usage: "list the members of teams, or manage PostgresTeam resources",
		Subcommands: []*command{
			clientCommand(&command{
				Name: "list", Usage: "list who has access to each team's clusters",
			}, showAction((*client.Client).Teams, printTeams)),
			clientCommand(&command{
				Name: "apply", Usage: "create or replace the PostgresTeam resources in a file",
				Description: withExamples("A PostgresTeam gives other teams and people access to a team's clusters.",
					"pgctl team apply -f teams.yaml --dry-run"),
				Flags: []cli.Flag{
					&cli.StringFlag{Name: "file", Aliases: []string{"f"}, Usage: "manifest `FILE`, or - for standard input"},
					&cli.BoolFlag{Name: "dry-run", Usage: "only show the changes"},
				},
			}, applyTeams),
			clientCommand(&command{
				Name: "delete", ArgsUsage: "NAME", Usage: "delete a PostgresTeam; the people it added lose their logins",
			}, changeAction("TODO %s", (*client.Client).DeletePostgresTeam)),
		},
	}
}

func printTeams(s *session, out api.Teams) error {
	return s.print(out, func(w io.Writer) {
		fmt.Fprintln(w, "TEAM\tMEMBERS\tSUPERUSERS\tPROBLEM")
		for _, t := range out.Teams {
			fmt.Fprintf(w, "%s\t%s\t%s\t%s\n", t.ID,
				orDash(strings.Join(t.Members, ",")), orDash(strings.Join(t.Superusers, ",")), orDash(t.Problem))
		}

		if len(out.PostgresTeams) > 0 {
			fmt.Fprintln(w, "\nPOSTGRESTEAM")
		}
		for _, t := range out.PostgresTeams {
			fmt.Fprintln(w, t.Name)
		}
	})
}

func applyTeams(ctx context.Context, s *session, _ []string) error {
	if s.String("file") == "" {
		return usageError("no file given").At("file").WithHint("use -f FILE")
	}
	text, err := readManifest(s.String("file"), s.App.Reader)
	if err != nil {
		return err
	}

	out, err := s.api.ApplyPostgresTeams(ctx, api.PostgresTeamsRequest{Manifest: string(text), DryRun: s.Bool("dry-run")})
	if err != nil {
		return err
	}

	return s.print(out, func(w io.Writer) {
		for _, warning := range out.Warnings {
			s.progressf("warning: %s", warning)
		}
		if len(out.Changes) == 0 {
			fmt.Fprintln(w, "no changes")
		}
		for _, change := range out.Changes {
			fmt.Fprintln(w, change)
		}
	})
}
