package client

import (
	"bufio"
	"context"
	"encoding/json"
	"io"
	"math"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"time"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/internal/clock"
	"github.com/pgctl/pgctl/model"
)

func clusterPath(name, rest string) string { return "/clusters/" + escapeSegment(name) + rest }

// escapeSegment escapes name as one path segment. Unlike url.PathEscape, it also escapes "." and "..".
func escapeSegment(name string) string {
	if strings.Trim(name, ".") == "" {
		return strings.ReplaceAll(name, ".", "%2E")
	}
	return url.PathEscape(name)
}

// Clusters lists all clusters with their health.
func (c *Client) Clusters(ctx context.Context, options ReadOptions) (api.Clusters, error) {
	return get[api.Clusters](ctx, c, "/clusters", options.query())
}

// Cluster returns the spec, leadership and instances of a cluster.
func (c *Client) Cluster(ctx context.Context, name string, options ReadOptions) (api.ClusterDetail, error) {
	return get[api.ClusterDetail](ctx, c, clusterPath(name, ""), options.query())
}

// PutCluster creates a cluster if desired.Revision is 0, and otherwise replaces that revision. It fails with
// model.CodeConflict if the revision is not current.
func (c *Client) PutCluster(ctx context.Context, desired model.Cluster) (api.ClusterDetail, error) {
	r := request{method: http.MethodPut, path: clusterPath(desired.Name, ""), value: desired}
	return call[api.ClusterDetail](ctx, c, r)
}

// Apply applies a YAML or JSON manifest, or with dryRun only returns the plan. Errors refer to the manifest
// as file.
func (c *Client) Apply(ctx context.Context, file string, manifest []byte, dryRun bool) (api.ApplyResult, error) {
	return c.ApplyAs(ctx, api.Claim{}, file, manifest, dryRun)
}

// ApplyAs is like Apply, on behalf of a source.
func (c *Client) ApplyAs(
	ctx context.Context, claim api.Claim, file string, manifest []byte, dryRun bool,
) (api.ApplyResult, error) {
	query := claim.Query()
	query.Set("dryRun", strconv.FormatBool(dryRun))
	query.Set("file", file)
	r := request{method: http.MethodPost, path: "/apply", query: query, body: manifest, idempotent: true}
	return call[api.ApplyResult](ctx, c, r)
}

// ApplyToRevision is like ApplyAs for the manifest of one existing cluster. It fails with model.CodeConflict if that no
// longer has the given revision.
func (c *Client) ApplyToRevision(
	ctx context.Context, claim api.Claim, file string, manifest []byte, revision uint64,
) (api.ApplyResult, error) {
	query := claim.Query()
	query.Set("revision", strconv.FormatUint(revision, 10))
	query.Set("file", file)
	return call[api.ApplyResult](ctx, c, request{method: http.MethodPost, path: "/apply", query: query, body: manifest})
}

// Delete stops a cluster on behalf of a source, and retains its data for keep.
func (c *Client) Delete(
	ctx context.Context, claim api.Claim, name string, keep time.Duration,
) (api.ChangeResult, error) {
	return c.deleteCluster(ctx, claim.Query(), name, keep)
}

// DeleteDiscardingWAL is like Delete, but the data is removed after keep even if some of its WAL cannot be archived.
func (c *Client) DeleteDiscardingWAL(
	ctx context.Context, claim api.Claim, name string, keep time.Duration,
) (api.ChangeResult, error) {
	query := claim.Query()
	query.Set("discardWAL", "true")
	return c.deleteCluster(ctx, query, name, keep)
}

func (c *Client) deleteCluster(
	ctx context.Context, query url.Values, name string, keep time.Duration,
) (api.ChangeResult, error) {
	query.Set("keep", keep.String())
	r := request{method: http.MethodDelete, path: clusterPath(name, ""), query: query, idempotent: true}
	return c.change(ctx, r)
}

// Undelete restores a deleted cluster whose data is still retained. Its source becomes that of claim.
func (c *Client) Undelete(ctx context.Context, claim api.Claim, name string) (api.ChangeResult, error) {
	r := request{method: http.MethodPost, path: clusterPath(name, "/undelete"), query: claim.Query()}
	return c.change(ctx, r)
}

// post sends a write that is not safe to repeat.
func (c *Client) post(ctx context.Context, path string, value any) (api.ChangeResult, error) {
	return c.change(ctx, request{method: http.MethodPost, path: path, value: value})
}

// Endpoints returns the primary and standbys of a cluster, and connection strings for the user and database
// of target.
func (c *Client) Endpoints(
	ctx context.Context, name string, target api.Target, options ReadOptions,
) (api.Endpoints, error) {
	query := options.query()
	if target.User != "" {
		query.Set("user", target.User)
	}
	if target.Database != "" {
		query.Set("database", target.Database)
	}
	return get[api.Endpoints](ctx, c, clusterPath(name, "/endpoints"), query)
}

// DSN returns a connection string for a cluster.
func (c *Client) DSN(ctx context.Context, name string, request api.DSNRequest) (api.DSN, error) {
	return get[api.DSN](ctx, c, clusterPath(name, "/dsn"), request.Query())
}

// Statuses returns the health of all clusters, worst first.
func (c *Client) Statuses(ctx context.Context, options ReadOptions) (api.Statuses, error) {
	return get[api.Statuses](ctx, c, "/status", options.query())
}

// Status returns the health of a cluster.
func (c *Client) Status(ctx context.Context, name string, options ReadOptions) (api.StatusResponse, error) {
	return get[api.StatusResponse](ctx, c, clusterPath(name, "/status"), options.query())
}

// Switchover requests a switchover to an instance, or to the best standby if promotion.To is empty. It does not wait
// for completion.
func (c *Client) Switchover(
	ctx context.Context, name string, promotion api.PromotionRequest,
) (api.ChangeResult, error) {
	return c.post(ctx, clusterPath(name, "/switchover"), promotion)
}

// Failover requests the promotion of an instance without the old primary's cooperation. It does not wait for
// completion.
func (c *Client) Failover(ctx context.Context, name string, promotion api.PromotionRequest) (api.ChangeResult, error) {
	return c.post(ctx, clusterPath(name, "/failover"), promotion)
}

// RequestMaintenance requests an action such as a pause or restart. It does not wait for completion.
func (c *Client) RequestMaintenance(
	ctx context.Context, name string, maintenance api.MaintenanceRequest,
) (api.ChangeResult, error) {
	return c.post(ctx, clusterPath(name, "/maintenance"), maintenance)
}

// Password returns the password of a managed PostgreSQL role.
func (c *Client) Password(ctx context.Context, name, user string) (api.Password, error) {
	return get[api.Password](ctx, c, clusterPath(name, "/users/"+escapeSegment(user)+"/password"), nil)
}

// RotatePassword generates and returns a new password for a managed PostgreSQL role.
func (c *Client) RotatePassword(ctx context.Context, name, user string) (api.Password, error) {
	path := clusterPath(name, "/users/"+escapeSegment(user)+"/password")
	return call[api.Password](ctx, c, request{method: http.MethodPost, path: path})
}

// Rotate takes a step of a rotation for the roles of a cluster.
func (c *Client) Rotate(ctx context.Context, name string, step api.RotationRequest) (api.Rotations, error) {
	path := clusterPath(name, "/rotations")
	return call[api.Rotations](ctx, c, request{method: http.MethodPost, path: path, value: step})
}

// View returns the input of the failover controller's latest decision. Its format may change between
// versions.
func (c *Client) View(ctx context.Context, name string) (json.RawMessage, error) {
	return get[json.RawMessage](ctx, c, clusterPath(name, "/view"), nil)
}

// Hosts lists the hosts.
func (c *Client) Hosts(ctx context.Context, options ReadOptions) (api.Hosts, error) {
	return get[api.Hosts](ctx, c, "/hosts", options.query())
}

// AdmitHost obtains the credentials for a new host.
func (c *Client) AdmitHost(ctx context.Context, host api.JoinRequest) (api.JoinResponse, error) {
	return call[api.JoinResponse](ctx, c, request{method: http.MethodPost, path: "/hosts", value: host, idempotent: true})
}

// Drain starts moving the instances of a host to other hosts.
func (c *Client) Drain(ctx context.Context, host string) (api.ChangeResult, error) {
	return c.post(ctx, "/hosts/"+url.PathEscape(host)+"/drain", nil)
}

// Undrain allows instances to be placed on a drained host again.
func (c *Client) Undrain(ctx context.Context, host string) (api.ChangeResult, error) {
	return c.post(ctx, "/hosts/"+url.PathEscape(host)+"/undrain", nil)
}

// PlanReboot announces or withdraws the reboot of a host. Its instances are not replaced until it has booted again.
func (c *Client) PlanReboot(ctx context.Context, host string, planned bool) (api.ChangeResult, error) {
	method := http.MethodDelete
	if planned {
		method = http.MethodPut
	}
	return c.change(ctx, request{method: method, path: "/hosts/" + url.PathEscape(host) + "/reboot"})
}

// ApproveHost stores the traits of a host, which need not have registered yet. Its configuration cannot exceed them.
func (c *Client) ApproveHost(ctx context.Context, host string, traits model.HostTraits) (api.ChangeResult, error) {
	path := "/hosts/" + url.PathEscape(host) + "/approval"
	return c.change(ctx, request{method: http.MethodPut, path: path, value: traits})
}

// RemoveHost removes a host. The host must have no instances, and its daemon must be stopped.
// Unless discardWAL is set, it must have no WAL to archive either.
func (c *Client) RemoveHost(ctx context.Context, host string, discardWAL bool) (api.ChangeResult, error) {
	query := url.Values{}
	if discardWAL {
		query.Set("discardWAL", "true")
	}
	return c.change(ctx, request{method: http.MethodDelete, path: "/hosts/" + url.PathEscape(host), query: query})
}

// ReplaceHost revokes the host's certificates that precede the one with the given fingerprint.
func (c *Client) ReplaceHost(ctx context.Context, host, fingerprint string) (api.ChangeResult, error) {
	return c.post(ctx, "/hosts/"+url.PathEscape(host)+"/replaced", api.ReplaceHostRequest{Fingerprint: fingerprint})
}

// Servers lists the members of the Raft group.
func (c *Client) Servers(ctx context.Context) (api.Servers, error) {
	return get[api.Servers](ctx, c, "/servers", nil)
}

// Recover makes server the only member of a new Raft group, after a permanent loss of quorum. The client must
// be connected to that server, and lost must name all others.
func (c *Client) Recover(ctx context.Context, server string, lost []string) (api.ChangeResult, error) {
	return c.post(ctx, "/servers/"+escapeSegment(server)+"/recover", api.RecoverRequest{Lost: lost})
}

// StoreReverts returns what the store has lost because the Raft servers went back in time.
func (c *Client) StoreReverts(ctx context.Context) (api.StoreReverts, error) {
	return get[api.StoreReverts](ctx, c, "/store-reverts", nil)
}

// DismissStoreReverts gives those changes up. The hosts delete their copies of the state.
func (c *Client) DismissStoreReverts(ctx context.Context) (api.ChangeResult, error) {
	return call[api.ChangeResult](ctx, c, request{method: http.MethodDelete, path: "/store-reverts"})
}

// Events returns events with an index greater than after. An empty name selects all clusters.
func (c *Client) Events(ctx context.Context, name string, after uint64) (api.Events, error) {
	return get[api.Events](ctx, c, "/events", eventQuery(name, after))
}

// Recent selects the newest entries of a log.
type Recent struct {
	Since string // an RFC 3339 time, or a duration before now such as 10m; empty for no bound
	Limit int    // 0 selects all entries since that time or, without one, the server's default
}

func (r Recent) query() url.Values {
	return url.Values{"since": {r.Since}, "limit": {strconv.Itoa(r.Limit)}}
}

// RecentEvents returns the newest events of a cluster, or of all if name is empty. To get later ones, pass the Index of
// the result to [Client.FollowEvents].
func (c *Client) RecentEvents(ctx context.Context, name string, recent Recent) (api.Events, error) {
	query := recent.query()
	query.Set("cluster", name)
	return get[api.Events](ctx, c, "/events", query)
}

func eventQuery(name string, after uint64) url.Values {
	q := url.Values{}
	if name != "" {
		q.Set("cluster", name)
	}
	if after > 0 {
		q.Set("after", strconv.FormatUint(after, 10))
	}
	return q
}

// FollowEvents calls handle for every event with an index greater than after, until handle returns an error
// or ctx is done. After a disconnect it resumes on any daemon, without gaps or duplicates.
func (c *Client) FollowEvents(ctx context.Context, name string, after uint64, handle func(model.Event) error) error {
	last := model.Event{Index: after, Seq: math.MaxInt}
	for ctx.Err() == nil {
		query := eventQuery(name, max(last.Index, 1)-1) // the last index may have been received only in part
		query.Set("follow", "true")
		response, err := c.do(ctx, request{method: http.MethodGet, path: "/events", query: query})
		if err != nil && model.CodeOf(err) != model.CodeUnavailable {
			return err
		}
		if err == nil {
			err = readEvents(response.Body, &last, handle)
			response.Body.Close()
			if err != nil {
				return err
			}
		}

		_ = clock.Sleep(ctx, 300*time.Millisecond)
	}
	return ctx.Err()
}

// readEvents calls handle for each event in stream that follows last, and advances last.
func readEvents(stream io.Reader, last *model.Event, handle func(model.Event) error) error {
	lines := bufio.NewScanner(stream)
	lines.Buffer(nil, 1<<20)
	for lines.Scan() {
		var e model.Event
		if json.Unmarshal(lines.Bytes(), &e) != nil || e.Index == 0 {
			continue // keep-alive or truncated line
		}
		if e.Index < last.Index || (e.Index == last.Index && e.Seq <= last.Seq) {
			continue
		}

		if err := handle(e); err != nil {
			return err
		}
		*last = e
	}
	return nil
}

// Settings lists the installation-wide settings.
func (c *Client) Settings(ctx context.Context) (api.Settings, error) {
	return get[api.Settings](ctx, c, "/settings", nil)
}

// Setting returns one installation-wide setting.
func (c *Client) Setting(ctx context.Context, key string) (api.Setting, error) {
	return get[api.Setting](ctx, c, "/settings/"+escapeSegment(key), nil)
}

// PutSetting stores a setting. If revision is not nil, it must match the current value; 0 requires that none
// exists. A mismatch fails with model.CodeConflict, or with model.CodeNotFound if the setting does not exist.
func (c *Client) PutSetting(
	ctx context.Context, key string, value json.RawMessage, revision *uint64,
) (api.Setting, error) {
	query := url.Values{}
	if revision != nil {
		query.Set("revision", strconv.FormatUint(*revision, 10))
	}
	path := "/settings/" + escapeSegment(key)
	return call[api.Setting](ctx, c, request{method: http.MethodPut, path: path, query: query, body: value})
}

// Audit lists the newest entries of the audit log, oldest first.
func (c *Client) Audit(ctx context.Context, cluster, caller string, recent Recent) (api.AuditLog, error) {
	query := recent.query()
	query.Set("cluster", cluster)
	query.Set("caller", caller)
	return get[api.AuditLog](ctx, c, "/audit", query)
}

// CA returns the certificate of the intermediate CA that signs host certificates.
func (c *Client) CA(ctx context.Context) (api.CA, error) {
	return get[api.CA](ctx, c, "/ca", nil)
}

// SetCA replaces the intermediate CA that signs host certificates.
func (c *Client) SetCA(ctx context.Context, next api.CAKey) (api.ChangeResult, error) {
	return c.change(ctx, request{method: http.MethodPut, path: "/ca", value: next, idempotent: true})
}

// Keys returns the state of the installation's keys.
func (c *Client) Keys(ctx context.Context, options ReadOptions) (api.Keys, error) {
	return get[api.Keys](ctx, c, "/keys", options.query())
}

// RotateKey begins to replace the secret key or the gossip key.
func (c *Client) RotateKey(ctx context.Context, name api.KeyName) (api.ChangeResult, error) {
	return c.change(ctx, request{method: http.MethodPost, path: "/keys/" + escapeSegment(string(name)) + "/rotate"})
}

// RevokeCertificate revokes the certificate with the given hexadecimal SHA-256 fingerprint.
func (c *Client) RevokeCertificate(ctx context.Context, fingerprint string) (api.ChangeResult, error) {
	r := request{method: http.MethodDelete, path: "/certificates/" + escapeSegment(fingerprint), idempotent: true}
	return c.change(ctx, r)
}

// Tokens lists the API tokens, without their secret text.
func (c *Client) Tokens(ctx context.Context) (api.Tokens, error) {
	return get[api.Tokens](ctx, c, "/tokens", nil)
}

// CreateToken creates an API token. Its text cannot be retrieved later.
func (c *Client) CreateToken(ctx context.Context, token api.TokenRequest) (api.NewToken, error) {
	return call[api.NewToken](ctx, c, request{method: http.MethodPost, path: "/tokens", value: token})
}

// RevokeToken revokes the named API token.
func (c *Client) RevokeToken(ctx context.Context, name string) (api.ChangeResult, error) {
	return c.change(ctx, request{method: http.MethodDelete, path: "/tokens/" + escapeSegment(name)})
}

// RevokeTokenCascade revokes the named API token, and what stems from it.
func (c *Client) RevokeTokenCascade(ctx context.Context, name string) (api.ChangeResult, error) {
	query := url.Values{"cascade": {"true"}}
	return call[api.ChangeResult](ctx, c,
		request{method: http.MethodDelete, path: "/tokens/" + escapeSegment(name), query: query})
}

// VirtualIPPools lists the pools of virtual IPs.
func (c *Client) VirtualIPPools(ctx context.Context) (api.VirtualIPPools, error) {
	return get[api.VirtualIPPools](ctx, c, "/vip-pools", nil)
}

// AddVirtualIPPool reserves a range of addresses for virtual IPs.
func (c *Client) AddVirtualIPPool(ctx context.Context, pool api.VirtualIPPoolRequest) (api.ChangeResult, error) {
	return c.change(ctx, request{method: http.MethodPost, path: "/vip-pools", value: pool})
}

// RemoveVirtualIPPool removes a pool from which no address is allocated.
func (c *Client) RemoveVirtualIPPool(ctx context.Context, name string) (api.ChangeResult, error) {
	return c.change(ctx, request{method: http.MethodDelete, path: "/vip-pools/" + escapeSegment(name)})
}

// SaveSnapshot writes a snapshot of the replicated state and returns its size in bytes. If the transfer fails, it
// returns the read or write error, and the caller must discard what was written.
func (c *Client) SaveSnapshot(ctx context.Context, to io.Writer) (int64, error) {
	response, err := c.do(ctx, request{method: http.MethodGet, path: "/snapshot"})
	if err != nil {
		return 0, err
	}
	defer response.Body.Close()
	return io.Copy(to, response.Body)
}

// RestoreSnapshot replaces the replicated state. Every cluster is in phase model.Unknown afterwards. Only one daemon is
// tried, because from cannot be read twice.
func (c *Client) RestoreSnapshot(ctx context.Context, from io.Reader) (api.ChangeResult, error) {
	return c.change(ctx, request{method: http.MethodPut, path: "/snapshot", stream: from})
}

// Version returns the version of the responding daemon.
func (c *Client) Version(ctx context.Context) (api.Version, error) {
	return get[api.Version](ctx, c, "/version", nil)
}
