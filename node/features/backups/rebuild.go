package backups

import (
	"context"
	"encoding/json"

	"github.com/pgctl/pgctl/backup"
	"github.com/pgctl/pgctl/backup/repository"
	"github.com/pgctl/pgctl/backup/restore"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/postgres/control"
)

// Rebuild returns the job that builds a standby of c from one of its own backups. It fails like [ReadAccess].
func (a *Agent) Rebuild(
	ctx context.Context, c model.Cluster, pg *control.Handle, from model.RepairSource,
) (job control.Restore, err error) {
	series := c.Repository(from.Repository).Series()
	l, _ := a.Store.State().Leadership(c.Name)
	path := c.RepositoryPath(l.SystemID)
	job.Access, err = a.accessFile(ctx, series.Repository, c.Owner(), readerOf(path, pg, pg.OriginFile()))
	if err != nil {
		return job, err
	}

	request := restore.RebuildStandby{
		Goal: restore.Goal{
			Location: repository.Location{AccessFile: pg.OriginFile(), Path: path},
			Target:   model.Clone{Cluster: c.Name, Backup: from.Backup},
			Archived: series.Archived,
			Trusted:  series.Foreign.Trust(),
		},
		Layout: restore.Layout{Incarnation: pg.Incarnation, Seed: restore.Seed{Dir: pg.Seed()}},
	}
	text, err := json.Marshal(request)
	job.Args = append(backup.Command(request), string(text))
	return job, err
}
