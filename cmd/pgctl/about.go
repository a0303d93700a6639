package main

import (
	"context"
	"fmt"
	"io"
	"io/fs"
	"runtime"
	"runtime/debug"
	"slices"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/pgctl/pgctl/node/api"
	"github.com/pgctl/pgctl/node/api/client"
	"github.com/pgctl/pgctl/packaging"
)

// release is set by the linker: -X main.release=1.2.3.
var release string

// version returns the release, falling back to the module version in the build info.
func version() string {
	if release != "" {
		return release
	}
	if info, ok := debug.ReadBuildInfo(); ok && info.Main.Version != "" {
		return info.Main.Version
	}
	return "(devel)"
}

func versionCommand() *cli.Command {
	return &cli.Command{
		Name: "version", Usage: "print the version of this binary or of a daemon",
		Flags: slices.Concat([]cli.Flag{
			&cli.BoolFlag{Name: "daemon", Usage: "print the daemon's version"},
		}, clientFlags()),
		Action: func(c *cli.Context) error {
			if c.Bool("daemon") {
				return action("", func(ctx context.Context, s *session, _ []string) error {
					out, err := s.api.Version(ctx)
					if err != nil {
						return err
					}
					return s.print(out, func(w io.Writer) {
						fmt.Fprintf(w, "pgctl %s on host %s, %s\n", out.Version, out.Host, out.Go)
					})
				})(c)
			}
			s, err := offline(c)
			if err != nil {
				return err
			}
			return s.print(api.Version{Version: version(), Go: runtime.Version()}, func(w io.Writer) {
				fmt.Fprintf(w, "pgctl %s, %s\n", version(), runtime.Version())
			})
		},
	}
}

func completionCommand() *cli.Command {
	return &cli.Command{
		Name: "completion", ArgsUsage: "bash|zsh|fish", Usage: "print a shell completion script",
		Description: "bash: source <(pgctl completion bash)\nzsh:  source <(pgctl completion zsh)\n" +
			"fish: pgctl completion fish | source",
		Action: func(c *cli.Context) error {
			if err := checkArguments(c.Command, "SHELL", c.Args().Slice()); err != nil {
				return err
			}
			shell := c.Args().First()
			script, err := fs.ReadFile(packaging.Files, "completions/pgctl."+shell)
			if err != nil {
				return usageError("unsupported shell %q", shell).WithHint("use bash, zsh or fish")
			}
			_, err = c.App.Writer.Write(script)
			return err
		},
	}
}

// manCommand generates the manual page for the deb and rpm packages.
func manCommand() *cli.Command {
	return &cli.Command{
		Name: "man", Hidden: true, Usage: "print the manual page",
		Action: func(c *cli.Context) error {
			page, err := c.App.ToManWithSection(1)
			if err == nil {
				_, err = io.WriteString(c.App.Writer, page)
			}
			return err
		},
	}
}

// completeClusters prints flags and cluster names for shell completion. It ignores errors and gives up after
// a second so that the shell does not hang.
func completeClusters(c *cli.Context) {
	cli.DefaultCompleteWithFlags(c.Command)(c)
	cfg, err := settings(c)
	if err != nil || c.NArg() > 0 {
		return
	}
	connection, err := client.New(cfg)
	if err != nil {
		return
	}
	defer connection.Close()
	ctx, cancel := context.WithTimeout(c.Context, time.Second)
	defer cancel()
	list, err := connection.Clusters(ctx, client.Read{})
	if err != nil {
		return
	}
	for _, cluster := range list.Clusters {
		fmt.Fprintln(c.App.Writer, cluster.Name)
	}
}
