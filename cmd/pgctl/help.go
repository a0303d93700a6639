package main

import (
	"io"
	"slices"
	"strings"

	"github.com/urfave/cli/v2"
)

// commands returns all top-level commands in the order in which pgctl help --all lists them.
func commands() []*cli.Command {
	return slices.Concat(
		category("Create and change clusters",
			applyCommand(), diffCommand(), deleteCommand(), undeleteCommand(), dropCommand()),
		category("Keep manifests in git",
			syncCommand(), validateCommand(), exportCommand(), schemaCommand()),
		category("Use pgctl from Kubernetes",
			kubeCommand()),
		category("Inspect clusters",
			listCommand(), showCommand(), statusCommand(), explainCommand(),
			eventsCommand(), historyCommand(), topCommand(), logsCommand(),
			clientsCommand(), adviseCommand(), operationsCommand(), uiCommand()),
		category("Connect to a cluster",
			psqlCommand(), dsnCommand(), serviceFileCommand(), passwordCommand(), caCommand(), dnsCommand()),
		category("Switch over and maintain clusters",
			switchoverCommand(), failoverCommand(), restartCommand(), reloadCommand(), reinitCommand(),
			slotsCommand(), leftoversCommand(), terminateCommand(),
			pauseCommand(), resumeCommand(), rebalanceCommand(), moveCommand(), rolloutCommand(), majorUpgradeCommand()),
		category("Back up and restore clusters",
			backupCommand(), changesCommand(), restoreCommand()),
		category("Bring existing databases in",
			adoptCommand(), releaseCommand(), importCommand(), cutoverCommand(), compareCommand()),
		category("Set up and manage hosts",
			upCommand(), initCommand(), joinCommand(), upgradeCommand(), hostCommand(), hostsCommand(), whatifCommand(),
			vipCommand(), doctorCommand()),
		category("Manage the Raft store",
			serversCommand(), settingsCommand(), snapshotCommand(), raftCommand()),
		category("Control access",
			loginCommand(), tokenCommand(), teamCommand(), secretCommand(), webhookCommand(), keysCommand(), revokeCommand()),
		category("Run by systemd or PostgreSQL",
			daemonCommand(), guardCommand(), walCommand()),
		category("Other",
			devCommand(), debugCommand(), versionCommand(), completionCommand(), helpCommand(), manCommand(),
			jobCommand()),
	)
}

// everyday names the commands that pgctl --help lists, at most 25. Any other appears only in pgctl help --all.
var everyday = []string{
	"apply", "diff", "delete",
	"list", "show", "status", "explain", "history", "top", "logs", "operations", "ui",
	"psql", "dsn", "password",
	"switchover", "failover", "restart",
	"backup", "changes", "restore",
	"up", "doctor", "hosts", "dev",
}

// listedKey is the entry of App.Metadata with the commands that appHelpTemplate lists.
const listedKey = "listed"

func everydayCommands(all []*cli.Command) []*cli.Command {
	return slices.DeleteFunc(slices.Clone(all), func(c *cli.Command) bool { return !slices.Contains(everyday, c.Name) })
}

// helpCommand prints the help of pgctl itself. reorderArgs turns pgctl help COMMAND into pgctl COMMAND --help.
func helpCommand() *cli.Command {
	return &cli.Command{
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

func category(name string, commands ...*cli.Command) []*cli.Command {
	for _, c := range commands {
		c.Category = name
	}
	return commands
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
   0    success; for status, everything is healthy
   1    any error not listed below; compare: there are differences
   2    invalid usage or request (invalid); compare: any error
   3    status: a cluster or the Raft group is degraded; doctor: something is missing
   4    status: a cluster is down
   5    cluster, instance, host or user does not exist (not_found)
   6    the request conflicts with the current state (conflict)
   7    no daemon is reachable, there is no quorum, or --wait timed out (unavailable)
   8    missing or insufficient credentials (unauthorized)
   9    refused as unsafe or unconfirmed (refused)
   10   diff: there are differences
   130  interrupted; submitted operations continue
`

// withExamples appends example command lines to a command's description.
func withExamples(description string, examples ...string) string {
	return description + "\n\nExamples:\n  " + strings.Join(examples, "\n  ")
}

// manCommand generates the manual page for the deb and rpm packages.
func manCommand() *cli.Command {
	return &cli.Command{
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
