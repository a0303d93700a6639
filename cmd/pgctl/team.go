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

func teamGroup() *command {
	return group("team", "list the members of teams, or manage PostgresTeam resources",
		teamListCommand(), teamApplyCommand(), teamDeleteCommand())
}

func teamListCommand() *command {
	return clientCommand(&command{
		Name: "list", Usage: "list who has access to each team's clusters",
		Description: withExamples(
			"Also lists the PostgresTeam resources.",
			"pgctl access team list"),
		Prints: []any{api.Teams{}},
	}, showAction((*client.Client).Teams, printTeams))
}

func teamApplyCommand() *command {
	return clientCommand(&command{
		Name: "apply", ArgsUsage: "-f FILE|-", Usage: "create or replace the PostgresTeam resources in a file",
		Description: withExamples(
			"A PostgresTeam gives other teams and people access to a team's clusters.",
			"pgctl access team apply -f teams.yaml --dry-run"),
		Effect: modifies,
		Flags:  []cli.Flag{fileFlag("manifest `FILE`, or - for standard input")},
		Prints: []any{api.PostgresTeamsResult{}},
	}, applyTeams)
}

func teamDeleteCommand() *command {
	return clientCommand(&command{
		Name: "delete", ArgsUsage: "TEAM", Usage: "delete a PostgresTeam",
		Description: withExamples(
			"The people that it has added lose their logins.",
			"pgctl access team delete acme"),
		Effect: disrupts,
		Prints: []any{api.ChangeResult{}},
	}, changeAction("delete PostgresTeam %s, and lock out whom it has added", (*client.Client).DeletePostgresTeam))
}

func printTeams(s *session, out api.Teams) error {
	return s.print(out, func(w io.Writer) {
		fmt.Fprintln(w, "TEAM\tMEMBERS\tSUPERUSERS\tPROBLEM")
		for _, t := range out.Teams {
			rowf(w, "%s\t%s\t%s\t%s\n", t.ID,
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

	s.noteChange(out.Changed)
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
