package main

import (
	"context"
	"fmt"
	"io"
	"strconv"
	"strings"

	"github.com/urfave/cli/v2"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/api/client"
	"github.com/pgctl/pgctl/model"
)

func teamGroup() *command {
	return group("team", "list the members or the usage of teams, or manage PostgresTeam resources",
		teamListCommand(), teamUsageCommand(), teamApplyCommand(), teamDeleteCommand())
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

func teamUsageCommand() *command {
	return clientCommand(&command{
		Name: "usage", Usage: "show what each team reserves and uses, beside its limits",
		Description: withExamples(
			"CPUS, MEMORY and STORAGE are what the manifests reserve, also those of stopped and deleted clusters.\n"+
				"The setting team_limits has the limits. Of what is used, CPUS is the mean of about a day, MEMORY is\n"+
				"without the page cache, DISK is the data and WAL of all instances, and BACKUPS includes archived WAL.\n"+
				"GROWTH is that of one copy of the data in 30 days, at the rate from the oldest backup to the newest.",
			"pgctl access team usage", "pgctl access team usage -o json"),
		Prints: []any{api.TeamUsages{}},
	}, showAction((*client.Client).TeamUsage, printTeamUsage))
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

func printTeamUsage(s *session, out api.TeamUsages) error {
	number := func(n int64) string { return strconv.FormatInt(n, 10) }
	return s.print(out, func(w io.Writer) {
		fmt.Fprintln(w, "RESERVED BY\tCLUSTERS\tINSTANCES\tPORTS\tVIRTUAL IPS\tCPUS\tMEMORY\tSTORAGE")
		for _, t := range out.Teams {
			rowf(w, "%s\n", cells{
				orDash(t.Team), quotaCell(t.Clusters, number), quotaCell(t.Instances, number), quotaCell(t.Ports, number),
				quotaCell(t.VirtualIPs, number), quotaCell(t.CPU, model.FormatCPU), quotaCell(t.Memory, model.FormatBytes),
				quotaCell(t.Storage, model.FormatBytes),
			})
		}

		fmt.Fprintln(w, "\nUSED BY\tCPUS\tMEMORY\tDISK\tBACKUPS\tGROWTH IN 30 DAYS")
		for _, t := range out.Teams {
			rowf(w, "%s\n", cells{
				orDash(t.Team), sumCell(model.FormatCPU(t.UsedCPU), t.Unmeasured),
				sumCell(model.FormatBytes(t.UsedMemoryBytes), t.Unmeasured),
				sumCell(model.FormatBytes(t.UsedBytes), t.Unmeasured),
				sumCell(model.FormatBytes(t.BackupBytes), t.UnmeasuredSeries), growthCell(t.GrowthBytes),
			})
		}
	})
}

// sumCell marks a sum that lacks a number of its terms.
func sumCell(sum string, lacking int) string {
	if lacking > 0 {
		return "at least " + sum
	}
	return sum
}

func growthCell(bytes *int64) string {
	switch {
	case bytes == nil:
		return unknownCell
	case *bytes < 0:
		return "-" + model.FormatBytes(-*bytes)
	}
	return "+" + model.FormatBytes(*bytes)
}

func quotaCell(q api.Quota, format func(int64) string) string {
	switch {
	case q.Limit == nil:
		return format(q.Counted)
	case q.Counted > *q.Limit:
		return format(q.Counted) + " of " + format(*q.Limit) + " (over)"
	}
	return format(q.Counted) + " of " + format(*q.Limit)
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
