package backups

import (
	"cmp"
	"context"
	"time"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/model/settings"
	"github.com/pgctl/pgctl/provision/backup"
	"github.com/pgctl/pgctl/provision/manifest"
	"github.com/pgctl/pgctl/provision/postgres/control"
)

// The defaults for manifests with spec.enableLogicalBackup, under the operator's names.
var (
	dumpSchedule = settings.Key[string]{
		Name: "logical_backup_schedule", Default: "30 00 * * *",
		Check: func(schedule string) error {
			_, err := manifest.NextTime(schedule, time.Unix(0, 0))
			return err
		},
	}
	dumpRetention = settings.Key[string]{Name: "logical_backup_s3_retention_time", Check: manifest.CheckRetention}
)

// maxListedDumps is like maxListed.
const maxListedDumps = 1000

// dump takes a logical backup and then expires old ones.
func (r *run) dump(ctx context.Context, pg *control.Instance, c *model.Cluster, request backup.Request) error {
	conninfo, stop, err := pg.ServeDumpSessions(ctx)
	if err != nil {
		return err
	}
	defer stop()
	retention := cmp.Or(c.Spec.LogicalBackup.Retention, dumpRetention.Get(r.Store.State().SettingValue))
	request.Instance, request.Conninfo = r.instance.Name, conninfo
	request.KeepSince = manifest.RetentionStart(retention, time.Now())
	return r.execute(ctx, pg, request)
}
