package client

import (
	"context"
	"net/http"
	"net/url"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/model"
)

// EarlierSeries returns the earlier series of backups of all clusters, including purged ones, ordered by name and team.
func (c *Client) EarlierSeries(ctx context.Context, options ReadOptions) (api.BackupSeriesList, error) {
	return get[api.BackupSeriesList](ctx, c, "/backup-series", options.query())
}

// Refresh gives a copy the present data of its source.
func (c *Client) Refresh(ctx context.Context, name string) (api.ChangeResult, error) {
	return call[api.ChangeResult](ctx, c, request{method: http.MethodPost, path: clusterPath(name, "/refresh")})
}

// CloneManifest returns the manifest that restores a cluster, which may be purged, as a new one. It changes nothing.
func (c *Client) CloneManifest(ctx context.Context, source string, in api.CloneRequest) (api.CloneManifest, error) {
	r := request{method: http.MethodPost, path: clusterPath(source, "/clone-manifest"), value: in, idempotent: true}
	return call[api.CloneManifest](ctx, c, r)
}

// PruneBackups plans or starts the deletion of a cluster's earlier series. It does not wait for completion.
func (c *Client) PruneBackups(ctx context.Context, name string, in api.PruneRequest) (api.BackupSeriesList, error) {
	r := request{method: http.MethodPost, path: clusterPath(name, "/prune-backups"), value: in, idempotent: in.DryRun}
	return call[api.BackupSeriesList](ctx, c, r)
}

// SetAside has the files of a second writer moved out of a cluster's series. It does not wait for completion.
func (c *Client) SetAside(ctx context.Context, name string) (api.ChangeResult, error) {
	return c.change(ctx, request{method: http.MethodPost, path: clusterPath(name, "/set-aside")})
}

// Changes returns the destructive commits of a cluster once all its WAL has been read, and meanwhile calls left with
// the bytes that remain. since and table may be empty.
func (c *Client) Changes(ctx context.Context, name, since, table string, left func(int64)) (api.DataChanges, error) {
	return c.readChanges(ctx, name, url.Values{"since": {since}, "table": {table}}, left)
}

// ChangesByID is like Changes for one transaction, anywhere in the recovery window.
func (c *Client) ChangesByID(ctx context.Context, name, id string, left func(int64)) (api.DataChanges, error) {
	return c.readChanges(ctx, name, url.Values{"id": {id}}, left)
}

func (c *Client) readChanges(
	ctx context.Context, name string, query url.Values, left func(int64),
) (api.DataChanges, error) {
	for {
		out, err := get[api.DataChanges](ctx, c, clusterPath(name, "/changes"), query)
		if err != nil || out.Unread == 0 {
			return out, err
		}
		if out.Unread > 1 { // 1 means unknown
			left(out.Unread)
		}
	}
}

// RestoreObject plans or starts copying a database or table from the backups into the running cluster. It fails with
// model.CodeInvalid without a database, so that unlike [Client.Restore] it can never replace the cluster's data.
func (c *Client) RestoreObject(
	ctx context.Context, name string, object api.DataObject, target api.RecoveryTarget, dryRun bool,
) (api.RestorePlan, error) {
	if object.Database == "" {
		return api.RestorePlan{}, model.Invalid("database", "is required")
	}
	return c.Restore(ctx, name, api.RestoreRequest{
		RecoveryTarget: target,
		Database:       object.Database,
		Table:          object.Table,
		DryRun:         dryRun,
	})
}

// AcceptRepository makes what a host has at the location of a repository that repository.
func (c *Client) AcceptRepository(ctx context.Context, accept api.AcceptRepositoryRequest) (api.ChangeResult, error) {
	return c.change(ctx, request{method: http.MethodPost, path: "/repositories/accept", value: accept})
}
