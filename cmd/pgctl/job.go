package main

import (
	"github.com/urfave/cli/v2"

	"github.com/pgctl/pgctl/backup"
	"github.com/pgctl/pgctl/backup/changes"
	"github.com/pgctl/pgctl/node/features/adoption/member"
	"github.com/pgctl/pgctl/node/features/adoption/preflight"
	"github.com/pgctl/pgctl/node/features/doctor"
	"github.com/pgctl/pgctl/node/features/gitsync/fetch"
	"github.com/pgctl/pgctl/node/features/migrations"
	"github.com/pgctl/pgctl/node/features/upgrades"
	pgupgrade "github.com/pgctl/pgctl/postgres/upgrade"
	"github.com/pgctl/pgctl/system/process"
)

// jobHandlers returns all child jobs of the daemon.
func jobHandlers() []process.Handler {
	return append(backup.Handlers(),
		process.Handle(changes.Command(), changes.Run),
		process.Handle(pgupgrade.Command(), upgrades.RunJob),
		process.Handle(migrations.InitialSyncCommand(), migrations.RunInitialSync),
		process.Handle(migrations.PassCommand(), migrations.RunPass),
		process.Handle(member.Command(), member.Run),
		preflight.JobHandler(),
		doctor.JobHandler(),
		process.Handle(fetch.Command(), fetch.ReadConfined),
	)
}

func jobCommand() *command {
	jobs := &command{Name: process.JobsCommand, Usage: "carry out a request of the daemon", Hidden: true}
	for _, handler := range jobHandlers() {
		jobs.Subcommands = append(jobs.Subcommands, &command{
			Name: handler.Name, ArgsUsage: "[REQUEST]", Usage: jobs.Usage, Hidden: true,
			Action: func(c *cli.Context) error {
				if !handler.Serve(c.Context, c.Args().First(), c.App.Reader, c.App.Writer) {
					return exitError(exitFailed)
				}
				return nil
			},
		})
	}
	return jobs
}
