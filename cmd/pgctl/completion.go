package main

import (
	"context"
	"fmt"
	"io/fs"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/pgctl/pgctl/api/client"
	"github.com/pgctl/pgctl/packaging"
)

func completionCommand() *cli.Command {
	return &cli.Command{
		Name: "completion", ArgsUsage: "bash|zsh|fish", Usage: "print a shell completion script",
		Description: "bash: source <(pgctl completion bash)\nzsh:  source <(pgctl completion zsh)\n" +
			"fish: pgctl completion fish | source",
		Action: func(c *cli.Context) error {
			if err := checkArguments(c); err != nil {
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

// completeClusters prints flags and cluster names for shell completion. It ignores errors and gives up after
// a second so that the shell does not hang.
func completeClusters(c *cli.Context) {
	cli.DefaultCompleteWithFlags(c.Command)(c)

	cfg, err := clientConfig(c)
	if err != nil || c.NArg() > 0 {
		return
	}
	apiClient, err := client.New(cfg)
	if err != nil {
		return
	}
	defer apiClient.Close()

	ctx, cancel := context.WithTimeout(c.Context, time.Second)
	defer cancel()
	list, err := apiClient.Clusters(ctx, client.ReadOptions{})
	if err != nil {
		return
	}

	for _, cluster := range list.Clusters {
		fmt.Fprintln(c.App.Writer, cluster.Name)
	}
}
