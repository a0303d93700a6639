package main

import (
	"io"
	"slices"
	"strings"

	"github.com/urfave/cli/v2"
)

var everyday []string // TODO

// listedKey is the entry of App.Metadata with the commands that appHelpTemplate lists.
const listedKey = "listed"

func everydayCommands(all []*cli.Command) []*cli.Command {
	return slices.DeleteFunc(slices.Clone(all), func(c *cli.Command) bool { return !slices.Contains(everyday, c.Name) })
}

// helpCommand prints the help of pgctl itself. reorderArgs turns pgctl help COMMAND into pgctl COMMAND --help.
func helpCommand() *command {
	return &command{
		Name: "help", ArgsUsage: "[COMMAND]", Usage: "list the commands, or describe one",
		Flags: []cli.Flag{&cli.BoolFlag{Name: "all", Usage: "list all commands, not only the everyday ones"}},
		Action: func(c *cli.Context) error {
			if c.NArg() > 0 {
				return usageError("unexpected argument %q", c.Args().First()).WithHint("use pgctl help COMMAND")
			}
			if c.Bool("all") {
				c.App.Metadata[listedKey] = c.App.VisibleCommands()
			}
			return cli.ShowAppHelp(c)
		},
	}
}

// appHelpTemplate replaces the default template, which sorts categories alphabetically.
const appHelpTemplate = `NAME:
   {{.Name}} - {{.Usage}}

USAGE:
   {{.UsageText}}

DESCRIPTION:
   {{wrap .Description 3}}

COMMANDS:
{{- $category := ""}}
{{- range .Metadata.` + listedKey + `}}
{{- if ne .Category $category}}{{$category = .Category}}

   {{.Category}}:
{{- end}}
     {{printf "%-15s" .Name}}{{.Usage}}
{{- end}}

GLOBAL OPTIONS:
{{- range .VisibleFlags}}
   {{.}}
{{- end}}

` + exitHelp

// exitHelp lists the exit statuses.
const exitHelp = `EXIT STATUS:
   0    done, or the state already held; for status, everything is healthy
   1    any error not listed below; compare: there are differences
   2    invalid usage or request (invalid); compare: any error
   3    status: a cluster or the Raft group is degraded; doctor: something is missing
   4    status: a cluster is down
   5    cluster, instance, host or user does not exist (not_found)
   6    the request conflicts with the current state (conflict)
   7    no daemon is reachable, there is no quorum, or --timeout has passed (unavailable)
   8    missing or insufficient credentials (unauthorized)
   9    refused as unsafe or unconfirmed (refused)
   10   diff: there are differences
   11   pending: the work awaits a person, a maintenance window or its scheduled time
   130  interrupted; submitted operations continue
`

// withExamples appends example command lines to a command's description.
func withExamples(description string, examples ...string) string {
	return description + "\n\nExamples:\n  " + strings.Join(examples, "\n  ")
}

// manCommand generates the manual page for the deb and rpm packages.
func manCommand() *command {
	return &command{
		Name: "man", Hidden: true, Usage: "print the manual page",
		Action: func(c *cli.Context) error {
			page, err := c.App.ToManWithSection(1)
			if err != nil {
				return err
			}
			_, err = io.WriteString(c.App.Writer, page)
			return err
		},
	}
}
