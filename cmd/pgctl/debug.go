package main

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"os"

	"github.com/urfave/cli/v2"

	"github.com/pgctl/pgctl/cmd/pgctl/internal/bundle"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/backend"
)

func debugCommand() *cli.Command {
	return &cli.Command{
		Name: "debug", Usage: "inspect failover decisions and collect diagnostics",
		Subcommands: []*cli.Command{
			clusterCommand(&cli.Command{
				Name: "view", ArgsUsage: "NAME", Usage: "print the input of a cluster's failover decision as JSON",
			}, func(ctx context.Context, s *session, args []string) error {
				view, err := s.api.View(ctx, args[0])
				if err != nil {
					return err
				}
				if s.format == "table" {
					s.format = "json"
				}
				return s.print(view, nil)
			}),
			{
				Name: "replay", ArgsUsage: "[FILE]", Usage: "recompute the decision from the output of debug view",
				Description: withExamples("Reads FILE or standard input.",
					"pgctl debug view shop | pgctl debug replay"),
				Action: replayFile,
			},
			clientCommand(&cli.Command{
				Name: "bundle", ArgsUsage: "[FILE]", Usage: "save redacted state and events for a bug report",
			}, saveBundle),
		},
	}
}

// replayFile needs no daemon: the decision is a pure function.
func replayFile(c *cli.Context) error {
	if err := checkArguments(c); err != nil {
		return err
	}

	from := c.App.Reader
	if path := c.Args().First(); path != "" && path != "-" {
		file, err := os.Open(path)
		if err != nil {
			return usageError("cannot read the view: %v", err)
		}
		defer file.Close()
		from = file
	}
	view, err := io.ReadAll(from)
	if err != nil {
		return usageError("cannot read the view: %v", err)
	}

	decision, err := backend.Replay(view)
	if err != nil {
		return err
	}
	_, err = fmt.Fprintf(c.App.Writer, "%s\n", decision)
	return err
}

func saveBundle(ctx context.Context, s *session, _ []string) error {
	path := cmp.Or(s.Args().First(), "pgctl-bundle.tar.gz")
	parts, size, err := bundle.Save(ctx, s.api, path, s.progressf)
	if err != nil {
		return err
	}
	s.progressf("%s: %d parts, %s", path, parts, model.FormatBytes(size))
	return nil
}
