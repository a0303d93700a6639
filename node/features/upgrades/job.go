package upgrades

import (
	"context"

	"github.com/pgctl/pgctl/backup"
	"github.com/pgctl/pgctl/postgres/config"
	"github.com/pgctl/pgctl/postgres/upgrade"
)

// RunJob is the work of the child job upgrade.Command. It fails like upgrade.Run.
func RunJob(ctx context.Context, request upgrade.Request, report func(upgrade.Update)) error {
	return upgrade.Run(ctx, request, copyForRehearsal, report)
}

// copyForRehearsal is an upgrade.CopyFunc.
func copyForRehearsal(ctx context.Context, request upgrade.Request, dir string, report func(upgrade.Update)) error {
	job := backup.LiveClone{
		Postgres: backup.Postgres{Bin: request.OldBin, Parameters: request.OldParameters},
		Conninfo: config.GoConninfo(request.Source),
		DataDir:  request.OldData,
	}
	return job.Into(ctx, dir, func(u backup.RestoreUpdate) {
		report(upgrade.Update{Progress: u.Step, Done: u.Done, Total: u.Total})
	})
}
