package main

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/api/client"
	"github.com/pgctl/pgctl/cmd/pgctl/internal/logview"
)

func logsCommand() *command {
	return clientCommand(&command{
		Name: "logs", ArgsUsage: "NAME", Usage: "show the PostgreSQL logs of a cluster or an instance",
		Description: withExamples("Merges the logs of all instances by time. With -o json, each line is one entry.",
			"pgctl logs shop -f",
			"pgctl logs shop --since 2h --severity error",
			"pgctl logs shop-1 --grep 'deadlock|still waiting'"),
		Flags: []cli.Flag{
			&cli.BoolFlag{Name: "follow", Aliases: []string{"f"}, Usage: "keep printing new entries"},
			&cli.StringFlag{Name: "since", Usage: "show all entries from `TIME` on: 10m, 2d or 2026-03-01T14:30:00Z"},
			&cli.StringFlag{Name: "grep", Usage: "show only entries that match the regular expression `PATTERN`"},
			&cli.StringFlag{Name: "severity", Usage: "show only `LEVEL` and above: log, warning, error, fatal, ..."},
			&cli.IntFlag{Name: "limit", Aliases: []string{"n"}, Value: 200, Usage: "without --since, the last `N` entries"},
		},
	}, showLogs)
}

func showLogs(ctx context.Context, s *session, args []string) error {
	viewer := logview.Viewer{
		Client:   s.api,
		Follow:   s.Bool("follow"),
		Interval: time.Second,
		Warn:     s.progressf,
		Show:     s.printLogEntries,
	}
	since, err := s.pastTime("since")
	if err != nil {
		return err
	}

	return viewer.Run(ctx, args[0], client.LogQuery{
		Since: since, Grep: s.String("grep"), Severity: s.String("severity"), Limit: s.Int("limit"),
	})
}

// printLogEntries prints entries as text, as lines of JSON or as YAML documents.
func (s *session) printLogEntries(entries []api.LogEntry) (err error) {
	s.slowNotice.Stop()
	for _, e := range entries {
		switch s.format {
		case "json":
			err = json.NewEncoder(s.App.Writer).Encode(e)
		case "yaml":
			fmt.Fprintln(s.App.Writer, "---")
			err = s.print(e, nil)
		default:
			_, err = io.WriteString(s.App.Writer, logview.Format(e))
		}
		if err != nil {
			return err
		}
	}
	return nil
}
