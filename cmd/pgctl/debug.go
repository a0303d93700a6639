package main

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"os"

	"github.com/urfave/cli/v2"

	"github.com/pgctl/pgctl/cmd/pgctl/internal/bundle"
	"github.com/pgctl/pgctl/internal/durable"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/backend"
)

func debugCommand() *command {
	return &command{
		Name: "debug", Usage: "inspect failover decisions and collect diagnostics",
		Subcommands: []*command{
			clientCommand(&command{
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
			clientCommand(&command{
				Name: "bundle", ArgsUsage: "[FILE]", Usage: "save redacted state and events for a bug report",
			}, saveBundle),
			profileCommand(),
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
			return usageError("cannot read the view: %w", err)
		}
		defer file.Close()
		from = file
	}
	view, err := io.ReadAll(from)
	if err != nil {
		return usageError("cannot read the view: %w", err)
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

func profileCommand() *command {
	return clientCommand(&command{
		Name: "profile", ArgsUsage: "HOST KIND [FILE]", Usage: "save a pprof profile of a host's daemon",
		Description: withExamples(
			"KIND is cpu, heap, allocs or goroutine. FILE is HOST-KIND.pprof by default; read it with go tool pprof.\n"+
				"Requires an admin who is not limited to a team.",
			"pgctl debug profile db1 heap",
			"pgctl debug profile db1 cpu busy.pprof --seconds 30"),
		Flags: []cli.Flag{
			&cli.IntFlag{Name: "seconds", Usage: "record a cpu profile for `N` seconds, at most 60", DefaultText: "10"},
		},
	}, saveProfile)
}

func saveProfile(ctx context.Context, s *session, args []string) error {
	host := args[0]
	kind := args[1]
	path := cmp.Or(s.Args().Get(2), host+"-"+kind+".pprof")

	size, err := durable.WriteFunc(path, func(w io.Writer) (int64, error) {
		return s.api.SaveProfile(ctx, w, host, kind, s.Int("seconds"))
	})
	if err != nil {
		return err
	}
	s.progressf("%s: %s", path, model.FormatBytes(size))
	return nil
}
