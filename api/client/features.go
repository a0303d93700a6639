package client

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"time"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/api/dsn"
	"github.com/pgctl/pgctl/api/login"
	"github.com/pgctl/pgctl/api/pgview"
	"github.com/pgctl/pgctl/api/rebalance"
	"github.com/pgctl/pgctl/model"
)

// Operations returns the active and recent operations of a cluster, or of all if name is "".
func (c *Client) Operations(ctx context.Context, name string, options ReadOptions) (api.Operations, error) {
	query := options.query()
	query.Set("cluster", name)
	return get[api.Operations](ctx, c, "/operations", query)
}

// Operation returns one operation.
func (c *Client) Operation(ctx context.Context, id model.OperationID, options ReadOptions) (model.Operation, error) {
	out, err := get[api.OperationResult](ctx, c, fmt.Sprint("/operations/", id), options.query())
	return out.Operation, err
}

// CancelOperation cancels an operation. It fails with model.CodeRefused if that is no longer possible.
func (c *Client) CancelOperation(ctx context.Context, id model.OperationID) (api.OperationResult, error) {
	r := request{method: http.MethodPost, path: fmt.Sprint("/operations/", id, "/cancel")}
	return call[api.OperationResult](ctx, c, r)
}

// Backups returns the backups of a cluster and the work on them.
func (c *Client) Backups(ctx context.Context, name string, options ReadOptions) (api.Backups, error) {
	return get[api.Backups](ctx, c, clusterPath(name, "/backups"), options.query())
}

// AddSeries adds a series that has ended to the history of its cluster name and team, unless it is there already. The
// cluster need not exist. Only admins may call it.
func (c *Client) AddSeries(ctx context.Context, e model.SeriesEntry) (api.ChangeResult, error) {
	return c.change(ctx, request{method: http.MethodPost, path: "/backup-series", value: e, idempotent: true})
}

// StartBackupWork starts a backup, dump, drill or deletion of a backup. It reads the cluster, kind, mode and target
// of op, and its repository.
func (c *Client) StartBackupWork(ctx context.Context, op model.Operation) (api.OperationResult, error) {
	name := op.Cluster
	id := op.Target
	r := request{method: http.MethodPost, path: clusterPath(name, "/backups"), query: url.Values{}}
	if op.Mode != "" {
		r.query.Set("mode", string(op.Mode))
	}
	if op.Repository != "" {
		r.query.Set("repository", string(op.Repository))
	}

	switch op.Kind {
	case model.OpDump:
		r.path = clusterPath(name, "/dumps")
	case model.OpDrill:
		r.path += "/" + url.PathEscape(id) + "/verify"
	case model.OpDeleteBackup:
		r.method = http.MethodDelete
		r.path += "/" + url.PathEscape(id)
	}

	return call[api.OperationResult](ctx, c, r)
}

// Scrub starts a scrub of each instance of a cluster, and returns those operations.
func (c *Client) Scrub(ctx context.Context, name string) (api.Operations, error) {
	return call[api.Operations](ctx, c, request{method: http.MethodPost, path: clusterPath(name, "/scrubs")})
}

// ForgetSlot accepts that a logical slot is lost, or that its consumer may have missed changes.
func (c *Client) ForgetSlot(ctx context.Context, name, slot string) (api.ChangeResult, error) {
	path := clusterPath(name, "/slots/"+url.PathEscape(slot)+"/forget")
	return call[api.ChangeResult](ctx, c, request{method: http.MethodPost, path: path})
}

// Restore plans or starts a restore in place. It does not wait for completion.
func (c *Client) Restore(ctx context.Context, name string, restore api.RestoreRequest) (api.RestorePlan, error) {
	r := request{method: http.MethodPost, path: clusterPath(name, "/restore"), value: restore, idempotent: restore.DryRun}
	return call[api.RestorePlan](ctx, c, r)
}

// ControlUpgrade plans or starts an action on a cluster's major version upgrade. It does not wait for completion.
func (c *Client) ControlUpgrade(ctx context.Context, name string, action api.UpgradeRequest) (api.UpgradePlan, error) {
	r := request{method: http.MethodPost, path: clusterPath(name, "/upgrade"), value: action, idempotent: action.DryRun}
	return call[api.UpgradePlan](ctx, c, r)
}

// ControlMigration plans or carries out an action on a logical import or an online upgrade.
func (c *Client) ControlMigration(ctx context.Context, name string, in api.MigrationRequest) (api.UpgradePlan, error) {
	r := request{method: http.MethodPost, path: clusterPath(name, "/migration"), value: in, idempotent: in.DryRun}
	return call[api.UpgradePlan](ctx, c, r)
}

// PlanImport checks a source and returns the manifest that imports it. It changes nothing.
func (c *Client) PlanImport(ctx context.Context, in api.ImportRequest) (api.ImportPlan, error) {
	r := request{method: http.MethodPost, path: "/import-plan", value: in, idempotent: true}
	return call[api.ImportPlan](ctx, c, r)
}

// AbortImport deletes a standby cluster with its data, and removes what it has created on its source.
func (c *Client) AbortImport(ctx context.Context, name string) (api.ChangeResult, error) {
	return c.change(ctx, request{method: http.MethodDelete, path: clusterPath(name, "/import")})
}

// CutoverStatus tells whether CutOver would succeed.
func (c *Client) CutoverStatus(ctx context.Context, name string, r api.CutoverRequest) (api.CutoverStatus, error) {
	query := url.Values{"checkpoint": {r.Checkpoint.String()}}
	if r.AllowSlotLoss {
		query.Set("allowSlotLoss", "true")
	}
	return get[api.CutoverStatus](ctx, c, clusterPath(name, "/cutover"), query)
}

// CutOver promotes a standby cluster whose source has shut down. It does not wait for the new primary.
func (c *Client) CutOver(ctx context.Context, name string, r api.CutoverRequest) (api.CutoverStatus, error) {
	return call[api.CutoverStatus](ctx, c, request{method: http.MethodPost, path: clusterPath(name, "/cutover"), value: r})
}

// FenceSource keeps the running hosts of a standby cluster's source from starting again, or renews that.
func (c *Client) FenceSource(ctx context.Context, name string) (api.SourceFence, error) {
	r := request{method: http.MethodPut, path: clusterPath(name, "/source-fence"), idempotent: true}
	return call[api.SourceFence](ctx, c, r)
}

// UnfenceSource undoes FenceSource on the hosts that are still running.
func (c *Client) UnfenceSource(ctx context.Context, name string) (api.ChangeResult, error) {
	return c.change(ctx, request{method: http.MethodDelete, path: clusterPath(name, "/source-fence")})
}

// Rooms returns the capacity of the hosts and what is left of it.
func (c *Client) Rooms(ctx context.Context, options ReadOptions) (api.Rooms, error) {
	return get[api.Rooms](ctx, c, "/capacity", options.query())
}

// Move plans or starts the move of an instance of a cluster. It does not wait for completion, and can be repeated.
func (c *Client) Move(ctx context.Context, cluster string, move api.MoveRequest) (api.InstanceMove, error) {
	r := request{method: http.MethodPost, path: clusterPath(cluster, "/move"), value: move, idempotent: true}
	return call[api.InstanceMove](ctx, c, r)
}

// UpgradePoolers asks the poolers beside an instance to restart if their binary has been replaced, and does not wait
// for that. It fails with model.CodeNotFound if there are none.
func (c *Client) UpgradePoolers(ctx context.Context, instance string) (api.ChangeResult, error) {
	path := "/instances/" + escapeSegment(instance) + "/pooler-upgrade"
	return c.change(ctx, request{method: http.MethodPost, path: path})
}

// PlanRebalance returns the switchovers that would bring the primaries to their data centers and spread them evenly
// over the hosts. It changes nothing, and fails with model.CodeNotFound for an unknown data center.
func (c *Client) PlanRebalance(ctx context.Context, o rebalance.Options, options ReadOptions) (rebalance.Plan, error) {
	query := options.query()
	if o.Now {
		query.Set("now", "true")
	}
	if o.Evacuate != "" {
		query.Set("evacuate", o.Evacuate)
	}
	if o.EndEvacuation {
		query.Set("endEvacuation", "true")
	}
	return get[rebalance.Plan](ctx, c, "/rebalance", query)
}

// WhatIf predicts the effects of losing host or dataCenter or, if both are empty, each host and each data center.
func (c *Client) WhatIf(ctx context.Context, host, dataCenter string) (api.WhatIf, error) {
	return get[api.WhatIf](ctx, c, "/whatif", url.Values{"host": {host}, "dc": {dataCenter}})
}

// DNS returns the zone and the names of all clusters.
func (c *Client) DNS(ctx context.Context) (api.DNS, error) {
	return get[api.DNS](ctx, c, "/dns", nil)
}

// EnableDNSUpdates makes the installation send its names to an external DNS server. It fails with model.CodeRefused
// if that server does not accept a trial update.
func (c *Client) EnableDNSUpdates(ctx context.Context, updates api.DNSUpdates) (api.ChangeResult, error) {
	return c.change(ctx, request{method: http.MethodPut, path: "/dns/updates", value: updates, idempotent: true})
}

// DisableDNSUpdates stops the updates. It leaves the records on the external server.
func (c *Client) DisableDNSUpdates(ctx context.Context) (api.ChangeResult, error) {
	return c.change(ctx, request{method: http.MethodDelete, path: "/dns/updates", idempotent: true})
}

func gitSourcePath(name string) string { return "/git-sources/" + escapeSegment(name) }

// GitSources lists the git sources that the caller may see.
func (c *Client) GitSources(ctx context.Context) (api.GitSources, error) {
	return get[api.GitSources](ctx, c, "/git-sources", nil)
}

// GitSource returns a git source with the result for each file.
func (c *Client) GitSource(ctx context.Context, name string, options ReadOptions) (api.GitSource, error) {
	return get[api.GitSource](ctx, c, gitSourcePath(name), options.query())
}

// AddGitSource stores a git source. It does not wait for the first synchronization.
func (c *Client) AddGitSource(ctx context.Context, in api.GitSourceRequest) (api.GitSource, error) {
	return call[api.GitSource](ctx, c, request{method: http.MethodPost, path: "/git-sources", value: in, idempotent: true})
}

// RunGitSource requests a synchronization. It has finished once the status has reached the returned revision and is
// no longer pending.
func (c *Client) RunGitSource(ctx context.Context, name string, in api.GitRunRequest) (api.GitSource, error) {
	return call[api.GitSource](ctx, c, request{method: http.MethodPost, path: gitSourcePath(name) + "/run", value: in})
}

// PreviewGitSource returns a source with the status that it would plan if its directory had the given files.
func (c *Client) PreviewGitSource(ctx context.Context, name string, in api.GitPreviewRequest) (api.GitSource, error) {
	r := request{method: http.MethodPost, path: gitSourcePath(name) + "/preview", value: in, idempotent: true}
	return call[api.GitSource](ctx, c, r)
}

// RemoveGitSource removes a git source. Its clusters keep running, and their source becomes model.Manual.
func (c *Client) RemoveGitSource(ctx context.Context, name string) (api.ChangeResult, error) {
	return c.change(ctx, request{method: http.MethodDelete, path: gitSourcePath(name)})
}

func ownerQuery(owner model.Owner) url.Values { return url.Values{"team": {string(owner)}} }

// Secrets lists the secrets of an owner or, for model.NoTeam, all that the caller may see.
func (c *Client) Secrets(ctx context.Context, owner model.Owner) (api.Secrets, error) {
	return get[api.Secrets](ctx, c, "/secrets", ownerQuery(owner))
}

// Secret returns a secret with its values.
func (c *Client) Secret(ctx context.Context, owner model.Owner, name string) (api.SecretDetail, error) {
	return get[api.SecretDetail](ctx, c, "/secrets/"+escapeSegment(name), ownerQuery(owner))
}

// PutSecrets creates or replaces secrets, either all or none.
func (c *Client) PutSecrets(ctx context.Context, secrets []api.Secret, dryRun bool) (api.SecretsResult, error) {
	in := api.SecretsRequest{Secrets: secrets, DryRun: dryRun}
	return call[api.SecretsResult](ctx, c, request{method: http.MethodPost, path: "/secrets", value: in, idempotent: true})
}

// DeleteSecret deletes a secret. It fails with model.CodeRefused if a cluster needs it.
func (c *Client) DeleteSecret(ctx context.Context, owner model.Owner, name string) (api.ChangeResult, error) {
	r := request{method: http.MethodDelete, path: "/secrets/" + escapeSegment(name), query: ownerQuery(owner)}
	return c.change(ctx, r)
}

// ApplySettings stores the settings in an OperatorConfiguration, a ConfigMap or a flat map, either all or none.
func (c *Client) ApplySettings(ctx context.Context, file []byte, dryRun bool) (api.SettingsResult, error) {
	query := url.Values{"dryRun": {strconv.FormatBool(dryRun)}}
	r := request{method: http.MethodPost, path: "/settings", query: query, body: file, idempotent: true}
	return call[api.SettingsResult](ctx, c, r)
}

// Teams lists the people who have access to each team's clusters.
func (c *Client) Teams(ctx context.Context) (api.Teams, error) {
	return get[api.Teams](ctx, c, "/teams", nil)
}

// TeamUsage lists what the clusters of each team take.
func (c *Client) TeamUsage(ctx context.Context) (api.TeamUsages, error) {
	return get[api.TeamUsages](ctx, c, "/team-usage", nil)
}

// ApplyPostgresTeams creates or replaces the PostgresTeam resources in a manifest.
func (c *Client) ApplyPostgresTeams(ctx context.Context, in api.PostgresTeamsRequest) (api.PostgresTeamsResult, error) {
	r := request{method: http.MethodPost, path: "/postgres-teams", value: in, idempotent: true}
	return call[api.PostgresTeamsResult](ctx, c, r)
}

// DeletePostgresTeam deletes a PostgresTeam resource.
func (c *Client) DeletePostgresTeam(ctx context.Context, name string) (api.ChangeResult, error) {
	return c.change(ctx, request{method: http.MethodDelete, path: "/postgres-teams/" + escapeSegment(name)})
}

// Drop drops a database or role on a primary instance. kind is "database" or "role".
func (c *Client) Drop(ctx context.Context, instance, kind, name string) (api.ChangeResult, error) {
	path := "/instances/" + escapeSegment(instance) + "/" + kind + "s/" + escapeSegment(name)
	return c.change(ctx, request{method: http.MethodDelete, path: path})
}

// TerminateSessions ends the client sessions of an instance that match filter, which must not be empty.
func (c *Client) TerminateSessions(
	ctx context.Context, instance string, filter model.SessionFilter,
) (api.ChangeResult, error) {
	path := "/instances/" + escapeSegment(instance) + "/sessions/terminate"
	return c.change(ctx, request{method: http.MethodPost, path: path, value: filter})
}

// OperationSQL returns the file with what the restore of a database or table has left to do. It fails with CodeNotFound
// if op has restored no such thing, or its instance is gone.
func (c *Client) OperationSQL(ctx context.Context, op model.Operation) (string, error) {
	if op.Object == nil || op.Result == "" {
		return "", model.Errorf(model.CodeNotFound, "%s has not restored a database or table", op)
	}

	path := fmt.Sprintf("/instances/%s/operations/%d/sql", escapeSegment(op.Instance), op.ID)
	response, err := c.do(ctx, request{method: http.MethodGet, path: path})
	if err != nil {
		return "", err
	}
	defer response.Body.Close()

	script, err := io.ReadAll(response.Body)
	return string(script), err
}

// DisconnectPoolerClients disconnects the clients of a database from the poolers on the host of an instance.
func (c *Client) DisconnectPoolerClients(ctx context.Context, instance, database string) (api.ChangeResult, error) {
	path := "/instances/" + escapeSegment(instance) + "/pooler-clients/" + escapeSegment(database)
	return c.change(ctx, request{method: http.MethodDelete, path: path})
}

// LoginMethods tells whether and how people log in at an identity provider. It needs no credentials.
func (c *Client) LoginMethods(ctx context.Context) (login.LoginMethods, error) {
	return get[login.LoginMethods](ctx, c, "/login", nil)
}

// StartDeviceLogin begins a device login at the identity provider. It needs no credentials.
func (c *Client) StartDeviceLogin(ctx context.Context) (login.DeviceLogin, error) {
	return call[login.DeviceLogin](ctx, c, request{method: http.MethodPost, path: "/login/device", idempotent: true})
}

// StartCodeLogin begins a login with an authorization code. It needs no credentials.
func (c *Client) StartCodeLogin(ctx context.Context, body login.CodeLoginRequest) (login.CodeLogin, error) {
	return call[login.CodeLogin](ctx, c, request{
		method: http.MethodPost, path: "/login/code", value: body, idempotent: true,
	})
}

// Grant asks for the result of a login, or renews its token. It needs no credentials. The result's Expires is by the
// clock of this machine.
func (c *Client) Grant(ctx context.Context, body login.GrantRequest) (login.Grant, error) {
	sent := time.Now()
	grant, err := call[login.Grant](ctx, c, request{method: http.MethodPost, path: "/login/token", value: body})
	if grant.ExpiresInSeconds > 0 {
		grant.Expires = sent.Add(time.Duration(grant.ExpiresInSeconds) * time.Second)
	}
	return grant, err
}

// Caller returns the name and rights that the client's credentials grant.
func (c *Client) Caller(ctx context.Context) (model.Caller, error) {
	return get[model.Caller](ctx, c, "/login/caller", nil)
}

// Sample returns what an instance is doing. at is empty for the present, an RFC 3339 time, or a duration before now.
func (c *Client) Sample(ctx context.Context, instance, at string) (pgview.Sample, error) {
	query := url.Values{}
	if at != "" {
		query.Set("at", at)
	}
	return get[pgview.Sample](ctx, c, "/instances/"+escapeSegment(instance)+"/pgview", query)
}

// Load returns the load history of a cluster. query has the parameters of GET /v1/clusters/{name}/load.
func (c *Client) Load(ctx context.Context, cluster string, query url.Values) (pgview.Load, error) {
	return get[pgview.Load](ctx, c, "/clusters/"+escapeSegment(cluster)+"/load", query)
}

// FleetLoad returns the current load of each cluster.
func (c *Client) FleetLoad(ctx context.Context) (pgview.FleetLoad, error) {
	return get[pgview.FleetLoad](ctx, c, "/load", nil)
}

// SignalProcess cancels the query of a process, or terminates its session. action is "cancel" or "terminate".
func (c *Client) SignalProcess(
	ctx context.Context, instance string, process pgview.Process, action string,
) (pgview.SignalResult, error) {
	path := fmt.Sprintf("/instances/%s/processes/%d/%s", escapeSegment(instance), process.PID, action)
	r := request{method: http.MethodPost, path: path, value: pgview.SignalRequest{Started: process.Started}}
	return call[pgview.SignalResult](ctx, c, r)
}

// Services returns the sections of a libpq connection service file by service name: the primary of each cluster
// under its name, and its standbys under NAME-repl unless that is the name of a cluster too. Without names it covers
// all clusters that the caller may see, except those that have no address of the requested kind.
func (c *Client) Services(
	ctx context.Context, names []string, request api.DSNRequest, save SaveCA,
) (map[string]api.DSN, error) {
	all := len(names) == 0
	if all {
		list, err := c.Clusters(ctx, ReadOptions{})
		if err != nil {
			return nil, err
		}
		for _, cluster := range list.Clusters {
			names = append(names, cluster.Name)
		}
	}

	services := map[string]api.DSN{}
	for _, name := range names {
		for _, replica := range []bool{false, true} {
			if replica && slices.Contains(names, name+replicaSuffix) {
				continue
			}

			request.Replica = replica
			err := c.addServices(ctx, services, name, request, save)
			code := model.CodeOf(err)
			hasNone := code == model.CodeRefused || code == model.CodeNotFound || errors.Is(err, model.ErrOpenChoice)
			if err != nil && (!all || !hasNone) {
				return nil, err
			}
		}
	}
	return services, nil
}

const replicaSuffix = "-repl"

// addServices adds the service of a cluster or, if the choice of a database is open, one for each: CLUSTER/DATABASE.
func (c *Client) addServices(
	ctx context.Context, services map[string]api.DSN, name string, request api.DSNRequest, save SaveCA,
) error {
	service := name
	if request.Replica {
		service += replicaSuffix
	}

	out, choiceErr := c.VerifiedDSN(ctx, name, request, save)
	if choiceErr == nil {
		services[service] = out
	}
	if !errors.Is(choiceErr, model.ErrOpenChoice) || model.AsError(choiceErr).Field != "database" {
		return choiceErr
	}

	detail, err := c.Cluster(ctx, name, ReadOptions{})
	if err != nil {
		return err
	}
	for _, database := range dsn.DatabaseChoices(request.User, &detail.Cluster.Spec) {
		request.Database = database
		services[service+"/"+database], err = c.VerifiedDSN(ctx, name, request, save)
		if err != nil {
			return err
		}
	}
	return nil
}

// LogQuery selects log entries. Without Since and After, it selects the most recent ones.
type LogQuery struct {
	Instance string // empty: all instances of the cluster
	Since    string // an RFC 3339 time, or a duration before now such as 10m
	After    string // the Cursor of an earlier response; takes precedence over Since
	Grep     string // regular expression in RE2 syntax
	Severity string // lowest severity, such as warning
	Limit    int    // 0 selects the server's default
}

// Logs returns one page of the merged PostgreSQL logs of a cluster.
func (c *Client) Logs(ctx context.Context, cluster string, q LogQuery) (api.Logs, error) {
	filters := map[string]string{
		"instance": q.Instance,
		"since":    q.Since,
		"after":    q.After,
		"grep":     q.Grep,
		"severity": q.Severity,
	}
	query := url.Values{}
	for name, value := range filters {
		if value != "" {
			query.Set(name, value)
		}
	}
	if q.Limit != 0 {
		query.Set("limit", strconv.Itoa(q.Limit))
	}

	return get[api.Logs](ctx, c, "/clusters/"+url.PathEscape(cluster)+"/logs", query)
}

// SaveProfile writes a pprof profile of the daemon on host, and returns its size in bytes. kind is cpu, heap, allocs or
// goroutine. seconds is the duration of a cpu profile, or 0 for the default. It returns CodeConflict while that daemon
// records another profile. After any error, the caller must discard what was written.
func (c *Client) SaveProfile(ctx context.Context, to io.Writer, host, kind string, seconds int) (int64, error) {
	r := request{method: http.MethodGet, path: "/hosts/" + url.PathEscape(host) + "/profiles/" + url.PathEscape(kind)}
	if seconds != 0 {
		r.query = url.Values{"seconds": {strconv.Itoa(seconds)}}
	}

	response, err := c.do(ctx, r)
	if err != nil {
		return 0, err
	}
	defer response.Body.Close()
	return io.Copy(to, response.Body)
}

// Clients returns who has connected to a cluster recently. It returns CodeUnavailable if none of its hosts answers.
func (c *Client) Clients(ctx context.Context, name string) (api.Clients, error) {
	return get[api.Clients](ctx, c, clusterPath(name, "/clients"), nil)
}

// Poolers returns the pools of a cluster. A pooler that does not answer is no error.
func (c *Client) Poolers(ctx context.Context, name string) (api.Poolers, error) {
	return get[api.Poolers](ctx, c, clusterPath(name, "/poolers"), nil)
}

// DropWarning names the recent clients that depend on what is about to be dropped: kind is "cluster", "database" or
// "role". It returns "" if there are none, or if they cannot be read within two seconds.
func (c *Client) DropWarning(ctx context.Context, cluster, kind, name string) string {
	ctx, cancel := context.WithTimeout(ctx, 2*time.Second)
	defer cancel()

	out, _ := c.Clients(ctx, cluster) // a warning must not keep anybody from removing a broken cluster
	affected := slices.DeleteFunc(out.Clients, func(client api.Client) bool {
		return (kind == "role" && client.Role != name) || (kind == "database" && client.Database != name)
	})
	return api.LockoutWarning("because the "+kind+" is removed", affected)
}
