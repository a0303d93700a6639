package logs

import (
	"cmp"
	"context"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/internal/share"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/peer"
	"github.com/pgctl/pgctl/node/server"
	"github.com/pgctl/pgctl/node/service"
	"github.com/pgctl/pgctl/raftstore/fsm"
	"github.com/pgctl/pgctl/system/userfs"
)

const (
	methodRead   = "logs.read"
	defaultLimit = 200
	maxLimit     = 1000
	// An instance that does not answer in time is reported as a problem. A tail may have to search the whole log.
	forwardTimeout = 5 * time.Second
	tailTimeout    = 20 * time.Second
	// maxReads limits concurrent reads on a host, so that searches cannot take all CPUs from the daemon.
	// Each team has one at a time, and so has the export.
	maxReads = 2
)

// A Reader reads the logs of instances on any host.
type Reader struct {
	Host  string // name of this host
	Store fsm.Store
	Peers *peer.Client
	// Locate returns the path of the text log of a local instance, and the permissions with which to read it.
	Locate func(model.Instance) (userfs.Files, string)

	once  sync.Once
	slots *share.Slots
}

// Routes returns the route that serves a cluster's merged logs. It does not use r until a request is served.
func Routes(r *Reader) []server.Route {
	return []server.Route{
		{
			Method: "GET", Path: "/clusters/{name}/logs", Role: model.Operator, Scope: server.ScopeCluster,
			OnServer: true, WithoutQuorum: true, Handler: server.WithView(r.serve),
			Doc: server.Doc{
				ID: "getLogs", Summary: "Read the PostgreSQL logs of a cluster, merged by time", Response: api.Logs{},
				Description: "Without since and after, returns the most recent entries. To follow the logs, repeat the " +
					"request with the same filters and the cursor as after: at once while more is true, otherwise after a pause.",
				Params: []string{
					"instance: only this instance", "since=10m: an RFC 3339 time, or a duration before now",
					"after: the cursor of an earlier response", "grep: regular expression (RE2)", "severity=warning: lowest severity",
					"limit=200: default 200, maximum 1000",
				},
			},
		},
	}
}

// Methods returns the RPC with which servers read the logs of this host. Any entry can quote rows.
func (r *Reader) Methods() map[string]peer.Method {
	return map[string]peer.Method{
		methodRead: peer.Handle(peer.ServersOnly, func(ctx context.Context, _ string, q query) (page, error) {
			ctx, cancel := context.WithTimeout(ctx, tailTimeout)
			defer cancel()
			return r.readLocal(ctx, q)
		}),
	}
}

func (r *Reader) readLocal(ctx context.Context, q query) (page, error) {
	state := r.Store.State()
	instance, ok := state.Instance(q.Instance)
	if q.Incarnation != "" {
		instance, ok = findIncarnation(state, q.Cluster, q.Incarnation)
	}
	if !ok || instance.Host != r.Host {
		return page{}, model.Errorf(model.CodeUnavailable, "instance %s is not on host %s", q.Instance, r.Host)
	}

	cluster, _ := state.Cluster(instance.Cluster)
	owner := cluster.Owner()
	if q.exporting {
		owner = model.Installation
	}
	r.once.Do(func() { r.slots = share.New(maxReads, 1) })
	release, err := r.slots.Acquire(ctx, string(owner))
	if err != nil {
		return page{}, err
	}
	defer release()

	location, err := time.LoadLocation(parameter(cluster, "log_timezone"))
	if err != nil { // PostgreSQL accepts more spellings than Go
		location = time.UTC
	}
	q.Limit = min(max(q.Limit, 1), maxLimit)
	files, path := r.Locate(instance)
	return readLog(ctx, files, path, location, q)
}

// parameter returns the value of a PostgreSQL parameter in the cluster's spec, or "".
func parameter(cluster model.Cluster, name string) string {
	for key, value := range cluster.Spec.Parameters {
		if strings.EqualFold(key, name) {
			return value
		}
	}
	return ""
}

func (r *Reader) read(ctx context.Context, state *fsm.State, i model.Instance, q query) (p page, err error) {
	if i.Host == r.Host {
		return r.readLocal(ctx, q)
	}
	host, ok := state.Host(i.Host)
	if !ok {
		return p, model.Errorf(model.CodeUnavailable, "the host is not registered")
	}
	return p, r.Peers.Call(ctx, host.API, methodRead, q, &p)
}

func (r *Reader) serve(w http.ResponseWriter, request *http.Request, view server.View) error {
	q, c, err := parseQuery(request.URL.Query(), time.Now())
	if err != nil {
		return err
	}
	instances, err := selectInstances(view.State, request.PathValue("name"), q.Instance)
	if err != nil {
		return err
	}

	out := r.readAll(request.Context(), view.State, instances, q, c)
	out.Meta = view.Meta
	w.Header().Set("Cache-Control", "no-store")
	return server.WriteJSON(w, view.Meta, out)
}

// readAll asks all instances at once and merges their answers.
func (r *Reader) readAll(
	ctx context.Context, state *fsm.State, instances []model.Instance, q query, c cursor,
) (out api.Logs) {
	timeout := forwardTimeout
	merge := mergeForward
	if q.isTail() {
		timeout = tailTimeout
		merge = mergeTails
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()

	pages := make([]page, len(instances))
	errs := make([]error, len(instances))
	service.Each(instances, func(n int, i model.Instance) {
		one := q
		one.Cluster = i.Cluster
		one.Instance = i.Name
		one.Incarnation = i.Incarnation
		if after, ok := c.Positions[string(i.Incarnation)]; ok {
			one.After = &after
		}
		pages[n], errs[n] = r.read(ctx, state, i, one)
	})

	var names []string
	var answers []page
	for n, i := range instances {
		if errs[n] != nil {
			problem := api.LogProblem{Instance: i.Name, Message: "cannot read the log on " + i.Host + ": " + errs[n].Error()}
			if !slices.Contains(out.Problems, problem) { // of another incarnation
				out.Problems = append(out.Problems, problem)
			}
			continue
		}
		if pages[n].Gap {
			const message = "the log was rotated twice or replaced since the last read; entries may be missing"
			out.Problems = append(out.Problems, api.LogProblem{Instance: i.Name, Message: message})
		}
		names = append(names, string(i.Incarnation))
		answers = append(answers, pages[n])
	}

	entries, more := merge(names, answers, q.Limit, c)
	out.Entries = append([]api.LogEntry{}, entries...)
	out.More = more
	out.Cursor = c.String()
	return out
}

// selectInstances returns the incarnations of a cluster, or only those of the named instance if that is not empty.
func selectInstances(state *fsm.State, cluster, instance string) ([]model.Instance, error) {
	if _, ok := state.Cluster(cluster); !ok {
		return nil, model.Errorf(model.CodeNotFound, "there is no cluster %q", cluster).
			WithHint("pgctl list shows all clusters")
	}

	instances := slices.DeleteFunc(incarnations(state, cluster), func(i model.Instance) bool {
		return instance != "" && i.Name != instance
	})
	if instance != "" && len(instances) == 0 {
		return nil, model.Errorf(model.CodeNotFound, "cluster %s has no instance %q", cluster, instance).
			WithHint("pgctl show %s lists its instances", cluster)
	}
	return instances, nil
}

// incarnations returns the instances of a cluster, and those that the last restore or upgrade has set aside on hosts
// that still exist. People read the log of the replaced data to learn what went wrong.
func incarnations(state *fsm.State, cluster string) []model.Instance {
	all := slices.Collect(state.Instances(cluster))
	c, _ := state.Cluster(cluster)
	if len(c.Status.Replaced) == 0 {
		return all
	}

	for _, old := range c.Status.Replaced[len(c.Status.Replaced)-1].Instances {
		_, hasHost := state.Host(old.Host)
		if hasHost && !slices.ContainsFunc(all, func(i model.Instance) bool { return i.Incarnation == old.Incarnation }) {
			all = append(all, old)
		}
	}
	return all
}

func findIncarnation(state *fsm.State, cluster string, incarnation model.Incarnation) (model.Instance, bool) {
	for _, i := range incarnations(state, cluster) {
		if i.Incarnation == incarnation {
			return i, true
		}
	}
	return model.Instance{}, false
}

func parseQuery(values url.Values, now time.Time) (q query, c cursor, err error) {
	q = query{Instance: values.Get("instance"), Grep: values.Get("grep"), Severity: values.Get("severity")}
	if _, err := q.filter(); err != nil {
		return q, c, err
	}
	q.Limit, err = strconv.Atoi(cmp.Or(values.Get("limit"), strconv.Itoa(defaultLimit)))
	if err != nil || q.Limit < 1 || q.Limit > maxLimit {
		return q, c, model.Invalid("limit", "must be a number from 1 to %d", maxLimit)
	}

	if after := values.Get("after"); after != "" {
		c, err = parseCursor(after)
		q.Since = c.Since
		return q, c, err
	}

	c = cursor{Positions: map[string]position{}, Since: now}
	if since := values.Get("since"); since != "" {
		c.Since, err = model.ParsePastTime(since, "since", now.UTC())
		q.Since = c.Since
	}
	return q, c, err
}

// Search returns the entries of a local instance that match a pattern, from a time on. It reads only a few megabytes.
// It returns CodeInvalid for a bad pattern, and CodeUnavailable if the instance is not on this host. A missing log is
// empty.
func (r *Reader) Search(ctx context.Context, instance string, since time.Time, pattern string) ([]api.LogEntry, error) {
	p, err := r.readLocal(ctx, query{Instance: instance, Since: since, Grep: pattern, Limit: maxLimit})
	entries := make([]api.LogEntry, len(p.Records))
	for i, record := range p.Records {
		entries[i] = record.Entry
	}
	return entries, err
}
