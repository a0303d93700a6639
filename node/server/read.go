package server

import (
	"bytes"
	"context"
	"encoding/json"
	"net/http"
	"runtime"
	"slices"
	"strconv"
	"time"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/model"
)

// requestedState returns a snapshot that honors the query parameters consistent, index and wait. It waits for
// a change to cluster, or for any change if cluster is empty.
func (s *server) requestedState(r *http.Request, cluster string) (State, error) {
	query := r.URL.Query()
	consistent, err := parseBool(query.Get("consistent"), "consistent")
	if err != nil {
		return nil, err
	}
	if wait := query.Get("wait"); wait != "" {
		index, err := parseUint(query.Get("index"), "index")
		if err != nil {
			return nil, err
		}
		d, err := time.ParseDuration(wait)
		if err != nil || d < 0 {
			return nil, model.Errorf(model.CodeInvalid, "%q is not a duration such as 30s", wait).At("wait")
		}
		ctx, cancel := context.WithTimeout(r.Context(), min(d, maxWait))
		defer cancel()
		// An expired wait is not an error: the response shows the current state.
		if err := s.State.Wait(ctx, cluster, index); err != nil && ctx.Err() == nil {
			return nil, err
		}
		if err := r.Context().Err(); err != nil { // a canceled wait must not look like a change
			return nil, model.Errorf(model.CodeUnavailable, "request canceled: %v", err)
		}
	}
	return s.visibleState(r.Context(), consistent)
}

// parseBool parses the value of the query parameter name. Empty means false.
func parseBool(text, name string) (bool, error) {
	if text == "" {
		return false, nil
	}
	value, err := strconv.ParseBool(text)
	if err != nil {
		return false, model.Errorf(model.CodeInvalid, "%q is neither true nor false", text).At(name)
	}
	return value, nil
}

// parseUint parses the value of the query parameter name. Empty means 0.
func parseUint(text, name string) (uint64, error) {
	if text == "" {
		return 0, nil
	}
	value, err := strconv.ParseUint(text, 10, 64)
	if err != nil {
		return 0, model.Errorf(model.CodeInvalid, "%q is not a number", text).At(name)
	}
	return value, nil
}

func metaOf(state State) api.Meta {
	index, age := state.Index()
	return api.Meta{Index: index, AgeMs: age.Milliseconds()}
}

// WriteJSON sends body with status 200, and m in the response headers.
func WriteJSON(w http.ResponseWriter, m api.Meta, body any) error {
	var buffer bytes.Buffer
	if err := json.NewEncoder(&buffer).Encode(body); err != nil {
		return err
	}
	h := w.Header()
	h.Set("Content-Type", "application/json")
	h.Set("Content-Length", strconv.Itoa(buffer.Len()))
	h.Set(api.HeaderIndex, strconv.FormatUint(m.Index, 10))
	h.Set(api.HeaderAge, strconv.FormatInt(m.AgeMs, 10))
	_, _ = w.Write(buffer.Bytes()) // fails only if the client has disconnected
	return nil
}

func (s *server) listClusters(w http.ResponseWriter, r *http.Request) error {
	state, err := s.requestedState(r, "")
	if err != nil {
		return err
	}
	out := api.Clusters{Meta: metaOf(state), Clusters: []api.ClusterSummary{}}
	for c := range state.Clusters() {
		status := s.clusterStatus(state, c)
		summary := api.ClusterSummary{
			Name: c.Name, Team: c.Team, Version: c.Spec.Version, Instances: c.Spec.Instances, Port: c.Port,
			Primary: status.Primary, Health: status.Health, Summary: status.Summary, Deleted: c.Deleted != nil,
			Hosts: []string{}, Source: c.Source,
		}
		if backups := c.BackupState().Backups; len(backups) > 0 {
			summary.LastBackup = backups[len(backups)-1].Finished
		}
		for _, i := range state.Instances(c.Name) {
			summary.Hosts = append(summary.Hosts, i.Host)
		}
		slices.Sort(summary.Hosts)
		summary.Hosts = slices.Compact(summary.Hosts)
		out.Clusters = append(out.Clusters, summary)
	}
	return WriteJSON(w, out.Meta, out)
}

func (s *server) getCluster(w http.ResponseWriter, r *http.Request) error {
	state, c, err := s.requestedCluster(r)
	if err != nil {
		return err
	}
	if !CallerFrom(r.Context()).Role.Includes(model.Operator) {
		c = s.Manifests.Redact(c)
	}
	out, err := s.clusterDetail(state, c)
	if err != nil {
		return err
	}
	return WriteJSON(w, out.Meta, out)
}

// requestedCluster returns the requested snapshot and the cluster named in the path.
func (s *server) requestedCluster(r *http.Request) (State, *model.Cluster, error) {
	name := r.PathValue("name")
	state, err := s.requestedState(r, name)
	if err != nil {
		return nil, nil, err
	}
	c, ok := state.Cluster(name)
	if !ok {
		return nil, nil, clusterNotFound(state, name)
	}
	return state, c, nil
}

// clusterDetail combines the spec, leadership and instances of c with heartbeat data.
func (s *server) clusterDetail(state State, c *model.Cluster) (api.ClusterDetail, error) {
	c = c.Declared() // so that it can be edited and sent back
	text, err := s.Manifests.Encode(c)
	if err != nil {
		return api.ClusterDetail{}, err
	}
	out := api.ClusterDetail{
		Meta: metaOf(state), Cluster: *c, Instances: []api.InstanceDetail{}, Manifest: string(text),
	}
	out.Leadership, _ = state.Leadership(c.Name)
	live := s.Live.Instances(c.Name)
	for _, i := range state.Instances(c.Name) {
		detail := api.InstanceDetail{Instance: *i}
		if h, ok := state.Host(i.Host); ok {
			detail.DataCenter = h.DataCenter
		}
		if n := slices.IndexFunc(live, func(l api.LiveStatus) bool { return l.Incarnation == i.Incarnation }); n >= 0 {
			detail.Live = new(live[n].Current())
		}
		out.Instances = append(out.Instances, detail)
	}
	return out, nil
}

func (s *server) clusterStatus(state State, c *model.Cluster) api.ClusterStatus {
	leadership, _ := state.Leadership(c.Name)
	var drained []string
	for _, i := range state.Instances(c.Name) {
		if h, ok := state.Host(i.Host); ok && h.Drained {
			drained = append(drained, h.Name)
		}
	}
	return api.Health(api.HealthView{
		Drained: drained, Followed: followedBy(state, c), Unplaced: unplacedReason(state, c),
		Cluster: c, Leadership: leadership, Instances: state.Instances(c.Name), Live: s.Live.Instances(c.Name),
		NoHeartbeats: len(s.Live.Hosts()) == 0, Maintenance: state.Maintenance(), Now: time.Now(),
	})
}

// unplacedReason returns api.HealthView.Unplaced.
func unplacedReason(state State, c *model.Cluster) string {
	if len(state.Instances(c.Name)) >= c.Spec.Instances {
		return ""
	}
	for _, e := range slices.Backward(state.Events(c.Revision, c.Name, maxEvents)) {
		if e.Kind == model.EventUnplaced {
			return e.Message
		}
	}
	return ""
}

// followedBy returns api.HealthView.Followed.
func followedBy(state State, c *model.Cluster) *model.Generation {
	if c.Spec.Standby.Cluster == "" {
		return nil
	}
	source, exists := state.Cluster(c.Spec.Standby.Cluster)
	l, started := state.Leadership(c.Spec.Standby.Cluster)
	if !exists || !started || source.Team != c.Team {
		return nil
	}
	generation := source.Generation(*l, nil)
	return &generation
}

func (s *server) getStatus(w http.ResponseWriter, r *http.Request) error {
	state, c, err := s.requestedCluster(r)
	if err != nil {
		return err
	}
	m := metaOf(state)
	return WriteJSON(w, m, api.Status{Meta: m, ClusterStatus: s.clusterStatus(state, c)})
}

// listStatuses sends the health of all clusters, worst first.
func (s *server) listStatuses(w http.ResponseWriter, r *http.Request) error {
	state, err := s.requestedState(r, "")
	if err != nil {
		return err
	}
	out := api.Statuses{Meta: metaOf(state), Clusters: []api.ClusterStatus{}}
	for c := range state.Clusters() {
		out.Clusters = append(out.Clusters, s.clusterStatus(state, c))
	}
	slices.SortStableFunc(out.Clusters, func(a, b api.ClusterStatus) int {
		switch {
		case a.Health.Worse(b.Health):
			return -1
		case b.Health.Worse(a.Health):
			return 1
		}
		return 0
	})
	return WriteJSON(w, out.Meta, out)
}

func (s *server) listHosts(w http.ResponseWriter, r *http.Request) error {
	state, err := s.requestedState(r, "")
	if err != nil {
		return err
	}
	instancesByHost := map[string][]string{}
	for _, i := range state.Instances("") {
		instancesByHost[i.Host] = append(instancesByHost[i.Host], i.Name)
	}
	ages := s.Live.Hosts()
	out := api.Hosts{Meta: metaOf(state), Hosts: []api.HostDetail{}}
	for _, h := range state.Hosts() {
		detail := api.HostDetail{Host: *h, Instances: instancesByHost[h.Name]}
		slices.Sort(detail.Instances)
		if age, ok := ages[h.Name]; ok {
			ms := age.Milliseconds()
			detail.HeartbeatAgeMs = &ms
		}
		out.Hosts = append(out.Hosts, detail)
	}
	return WriteJSON(w, out.Meta, out)
}

func (s *server) listServers(w http.ResponseWriter, r *http.Request) error {
	out, err := s.Servers.Servers(r.Context())
	if err != nil {
		return err
	}
	out.Meta = s.currentMeta()
	return WriteJSON(w, out.Meta, out)
}

// currentMeta returns the Meta of a response that is not built from a snapshot.
func (s *server) currentMeta() api.Meta {
	index, age := s.State.Index()
	return api.Meta{Index: index, AgeMs: age.Milliseconds()}
}

func (s *server) version(w http.ResponseWriter, _ *http.Request) error {
	m := s.currentMeta()
	return WriteJSON(w, m, api.Version{Meta: m, Version: s.Version, Go: runtime.Version(), Host: s.Host})
}

// health is the daemon's liveness check. It does not depend on Raft or on any cluster.
func (s *server) health(w http.ResponseWriter, _ *http.Request) error {
	m := s.currentMeta()
	return WriteJSON(w, m, api.DaemonHealth{Meta: m, Status: "ok", Host: s.Host})
}

func (s *server) listSettings(w http.ResponseWriter, r *http.Request) error {
	state, err := s.requestedState(r, "")
	if err != nil {
		return err
	}
	m := metaOf(state)
	return WriteJSON(w, m, api.Settings{Meta: m, Settings: state.Settings()})
}

func (s *server) getSetting(w http.ResponseWriter, r *http.Request) error {
	state, err := s.requestedState(r, "")
	if err != nil {
		return err
	}
	key := r.PathValue("key")
	value, revision, ok := state.Setting(key)
	if !ok {
		return model.Errorf(model.CodeNotFound, "there is no setting %q", key)
	}
	m := metaOf(state)
	return WriteJSON(w, m, api.Setting{Meta: m, Key: key, Value: value, Revision: revision})
}
