package client

import (
	"context"
	"net/http"
	"net/url"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/model"
)

// Backups returns the backups of a cluster and the work on them.
func (c *Client) Backups(ctx context.Context, name string, options ReadOptions) (api.Backups, error) {
	return get[api.Backups](ctx, c, clusterPath(name, "/backups"), options.query())
}

// StartBackupWork starts a backup, dump, drill or deletion of a backup. id names the backup to verify or delete.
func (c *Client) StartBackupWork(
	ctx context.Context, name string, kind model.OperationKind, id string,
) (model.Operation, error) {
	r := request{method: http.MethodPost, path: clusterPath(name, "/backups")}
	switch kind {
	case model.OpDump:
		r.path = clusterPath(name, "/dumps")
	case model.OpDrill:
		r.path += "/" + url.PathEscape(id) + "/verify"
	case model.OpDeleteBackup:
		r.method, r.path = http.MethodDelete, r.path+"/"+url.PathEscape(id)
	}
	out, err := call[api.OperationResult](ctx, c, r)
	return out.Operation, err
}

// Restore plans or starts a restore in place. It does not wait for completion.
func (c *Client) Restore(ctx context.Context, name string, restore api.RestoreRequest) (api.RestorePlan, error) {
	r := request{method: http.MethodPost, path: clusterPath(name, "/restore"), value: restore, idempotent: restore.DryRun}
	return call[api.RestorePlan](ctx, c, r)
}
