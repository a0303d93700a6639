package client

import (
	"context"
	"encoding/json"
	"net/http"
	"net/url"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/model"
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

// Restore plans or starts a restore in place. It does not wait for completion.
func (c *Client) Restore(ctx context.Context, name string, restore api.RestoreRequest) (api.RestorePlan, error) {
	var out api.RestorePlan
	body, err := json.Marshal(restore)
	if err != nil {
		return out, err
	}
	r := request{method: http.MethodPost, path: clusterPath(name, "/restore"), body: body, idempotent: restore.DryRun}
	return out, c.call(ctx, r, &out)
}
