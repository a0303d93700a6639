package main

import (
	"context"
	"fmt"
	"io"
	"slices"

	"github.com/urfave/cli/v2"

	"github.com/pgctl/pgctl/api"
)

func queryCommand() *command {
	return selectingCommand(&command{
		Name: "query", ArgsUsage: "[CLUSTER]", Usage: "run a read-only query on many clusters",
		Description: withExamples(
			"Runs one statement on each primary, as a role that has only pg_monitor. It sees catalogs, settings and\n"+
				"statistics, but no table that is not public. Needs an operator, and is audited. Without CLUSTER, it\n"+
				"asks all that are not stopped. If one does not answer, it is named, and the exit status is 1.\n"+
				"After pgctl context login --oidc, --own-login sends your token to each cluster, and reads as you.",
			"pgctl cluster query --sql 'show work_mem'",
			"pgctl cluster query -l env=prod --sql 'select max(age(datfrozenxid)) from pg_database'"),
		Flags: []cli.Flag{
			&cli.StringFlag{Name: "sql", Usage: "run `STATEMENT`"},
			databaseFlag("run it in `DATABASE` (default: postgres)"),
			&cli.StringFlag{Name: "time-limit", Value: "10s", Usage: "cancel it in a cluster after `DURATION`, at most 1m"},
			&cli.BoolFlag{Name: "own-login", Usage: "log in as yourself, except where you are a superuser"},
		},
		Prints: []any{api.Answers[api.QueryResult]{}},
	}, query)
}

func query(ctx context.Context, s *session, args []string) error {
	request := api.QueryRequest{
		SQL: s.String("sql"), Database: s.String("database"), Timeout: s.String("time-limit"),
		OwnLogin: s.Bool("own-login"),
	}
	if _, err := request.Check(); err != nil {
		return err
	}
	ask := func(ctx context.Context, cluster string) (api.QueryResult, error) {
		return s.api.Query(ctx, cluster, request)
	}

	var all api.Answers[api.QueryResult]
	var err error
	if len(args) == 0 {
		all, err = askAll(ctx, s, ask)
	} else {
		var out api.QueryResult
		out, err = ask(ctx, args[0])
		all.Add(args[0], out, err)
	}
	if err != nil {
		return err
	}
	return s.print(all, func(w io.Writer) { printQueryResults(w, all.Answers) })
}

// printQueryResults begins another table where the columns differ, as they can between versions.
func printQueryResults(w io.Writer, results []api.QueryResult) {
	for n, r := range results {
		if n == 0 || !slices.Equal(r.Columns, results[n-1].Columns) {
			if n > 0 {
				fmt.Fprintln(w)
			}
			rowf(w, "%s\n", append(cells{"CLUSTER"}, r.Columns...))
		}

		for _, values := range r.Rows {
			row := cells{r.Cluster}
			for _, value := range values {
				if value == nil {
					value = new("-")
				}
				row = append(row, *value)
			}
			rowf(w, "%s\n", row)
		}
	}
}

func deviationsCommand() *command {
	return selectingCommand(&command{
		Name: "deviations", ArgsUsage: "[CLUSTER]", Usage: "list how clusters differ from their class and manifest",
		Description: withExamples(
			"Lists the values of the class that a manifest replaces. It also asks the primary what was made with SQL:\n"+
				"roles and databases that nothing declares, ALTER SYSTEM, and settings of roles and databases that\n"+
				"override a declared parameter. Without CLUSTER, it asks all that are not stopped.",
			"pgctl cluster deviations -l class=gold"),
		Prints: []any{api.Deviations{}, api.Answers[api.Deviations]{}},
	}, func(ctx context.Context, s *session, args []string) error {
		return question[api.Deviations]{
			ask:    s.api.Deviations,
			header: "SOURCE\tSUBJECT\tVALUE\tDECLARED",
			rows: func(w io.Writer, out api.Deviations) {
				for _, d := range out.Deviations {
					rowf(w, "%s\t%s\t%s\t%s\n", d.Source, d.Subject, orDash(d.Value), orDash(d.Declared))
				}
			},
			cluster: func(out api.Deviations) string { return out.Cluster },
			footer:  func(io.Writer, api.Deviations) {},
		}.put(ctx, s, args)
	})
}
