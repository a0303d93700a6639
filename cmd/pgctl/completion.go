package main

import (
	"io/fs"

	"github.com/urfave/cli/v2"

	"github.com/pgctl/pgctl/packaging"
)

func completionCommand() *command {
	return &command{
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
