package upgrades

import (
	"context"
	"os"

	"github.com/pgctl/pgctl/backup/relink"
	"github.com/pgctl/pgctl/backup/restore"
	"github.com/pgctl/pgctl/postgres/config"
	"github.com/pgctl/pgctl/postgres/upgrade"
)

// RunJob is the work of the child job upgrade.Command. It fails like upgrade.Run.
func RunJob(ctx context.Context, request upgrade.Request, report func(upgrade.Update)) error {
	run := func() error { return upgrade.Run(ctx, request, copyForRehearsal, report) }
	if !request.ForStandby {
		return run()
	}

	dir, err := os.Getwd()
	if err != nil {
		return err
	}
	return relink.SaveImage(ctx, request.OldData, dir, run)
}

// copyForRehearsal is an upgrade.CopyFunc.
func copyForRehearsal(ctx context.Context, request upgrade.Request, dir string, report func(upgrade.Update)) error {
	job := restore.LiveClone{
		Postgres: restore.Postgres{Bin: request.OldBin, Parameters: request.OldParameters},
		Conninfo: config.GoConninfo(request.Source),
		DataDir:  request.OldData,
	}
	return job.Into(ctx, dir, func(u restore.RestoreUpdate) {
		report(upgrade.Update{Progress: u.Step, Done: u.Done, Total: u.Total})
	})
}
