package client

import (
	"context"
	"net/http"
	"net/url"

	"github.com/pgctl/pgctl/node/api"
	"github.com/pgctl/pgctl/node/model"
)

// Backups returns the backups of a cluster and the state of its backup tasks.
func (c *Client) Backups(ctx context.Context, name string, options ReadOptions) (api.Backups, error) {
	var out api.Backups
	return out, c.get(ctx, clusterPath(name, "/backups"), options.query(), &out)
}

// SubmitBackupTask starts a task. id names the backup to verify or delete.
func (c *Client) SubmitBackupTask(
	ctx context.Context, name string, action model.BackupAction, id string,
) (api.Backups, error) {
	r := request{method: http.MethodPost, path: clusterPath(name, "/backups")}
	switch action {
	case model.BackupDump:
		r.path = clusterPath(name, "/dumps")
	case model.BackupVerify:
		r.path += "/" + url.PathEscape(id) + "/verify"
	case model.BackupDelete:
		r.method, r.path = http.MethodDelete, r.path+"/"+url.PathEscape(id)
	}
	var out api.Backups
	return out, c.call(ctx, r, &out)
}
