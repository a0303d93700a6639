package apitest

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"sigs.k8s.io/yaml"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/server"
)

// injectedError returns the error set by Fail.
func (b *Backend) injectedError() error {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.fail
}

// PutCluster implements server.Writer.
func (b *Backend) PutCluster(_ context.Context, cluster model.Cluster, _ bool) (uint64, error) {
	err := b.injectedError()
	if err != nil {
		return 0, err
	}
	index := b.Update(func(s *State) {
		if old, ok := s.Clusters[cluster.Name]; ok && old.Revision != cluster.Revision {
			err = model.Errorf(model.CodeConflict, "cluster %s was modified concurrently", cluster.Name)
			return
		}
		if cluster.Port == 0 {
			cluster.Port = 5432 + len(s.Clusters)
		}
		cluster.Revision = s.LastIndex
		s.Clusters[cluster.Name] = &cluster
	})
	return index, err
}

// DeleteCluster implements server.Writer.
func (b *Backend) DeleteCluster(_ context.Context, name string, keep time.Duration, _ api.Claim) (uint64, error) {
	return b.edit(name, func(c *model.Cluster) { c.Deleted = &model.Deletion{At: FixedTime, Keep: keep} })
}

// Undelete implements server.Writer.
func (b *Backend) Undelete(_ context.Context, name string, _ api.Claim) (uint64, error) {
	return b.edit(name, func(c *model.Cluster) { c.Deleted = nil })
}

func (b *Backend) edit(name string, edit func(*model.Cluster)) (uint64, error) {
	if err := b.injectedError(); err != nil {
		return 0, err
	}
	state := api.StateRunning
	index := b.Update(func(s *State) {
		c := *s.Clusters[name]
		edit(&c)
		c.Revision = s.LastIndex
		s.Clusters[name] = &c
		if c.Deleted != nil {
			state = api.StateStopped
		}
	})
	b.UpdateHeartbeats(func(live []api.LiveStatus, _ map[string]time.Duration) { // takes effect immediately
		for i := range live {
			if strings.HasPrefix(live[i].Instance, name+"-") {
				live[i].State, live[i].AppliedRevision = state, index
			}
		}
	})
	return index, nil
}

// PutSetting implements server.SettingWriter.
func (b *Backend) PutSetting(_ context.Context, key string, value json.RawMessage, revision *uint64) (uint64, error) {
	var err error
	index := b.Update(func(s *State) {
		if old := s.Settings[key].Revision; revision != nil && *revision != old {
			err = model.Errorf(model.CodeConflict, "%s is at revision %d, not %d", key, old, *revision)
			return
		}
		s.Settings[key] = Setting{Text: value, Revision: s.LastIndex}
	})
	return index, err
}

// document is a simplified manifest, which keeps API tests independent of the real format.
type document struct {
	Name       string            `json:"name"`
	Version    int               `json:"version"`
	Instances  int               `json:"instances"`
	Parameters map[string]string `json:"parameters"`
	Size       string            `json:"size"` // ignored with a warning
}

// Parse implements server.Manifests: documents are a YAML list.
func (b *Backend) Parse(name string, body []byte) ([]server.Document, error) {
	var list []document
	if err := yaml.UnmarshalStrict(body, &list); err != nil {
		return nil, model.Errorf(model.CodeInvalid, "%s:1: invalid manifest", name).WithHint("write a list")
	}
	var out []server.Document
	for _, d := range list {
		parsed := server.Document{Cluster: model.Cluster{Name: d.Name, Spec: model.ClusterSpec{
			Version: d.Version, Instances: d.Instances, Parameters: d.Parameters,
			Durability: model.Durability{Mode: model.Quorum},
		}}}
		if d.Size != "" {
			parsed.Warnings = []string{"size is recorded, not enforced"}
		}
		out = append(out, parsed)
	}
	return out, nil
}

// CheckLimits implements server.Manifests. No team has limits.
func (b *Backend) CheckLimits(*model.Cluster, []model.Cluster) error { return nil }

// Plan implements server.Manifests.
func (b *Backend) Plan(_ context.Context, _ server.State, current, desired *model.Cluster) (server.Plan, error) {
	if desired.Spec.Version < 15 {
		return server.Plan{}, model.Errorf(model.CodeInvalid, "version %d is not supported", desired.Spec.Version).
			At("spec.postgresql.version").WithHint("15 to 18")
	}
	var plan server.Plan
	compare := func(path, from, to string, effect api.Effect) {
		if from != to {
			plan.Changes = append(plan.Changes, api.Change{Path: path, From: from, To: to, Effect: effect})
		}
	}
	var old model.ClusterSpec
	if current != nil {
		old = current.Spec
	}
	number := func(n int) string {
		if n == 0 {
			return ""
		}
		return strconv.Itoa(n)
	}
	effect := api.EffectNone
	if desired.Spec.Instances < old.Instances {
		effect = api.EffectRemove
	}
	compare("spec.numberOfInstances", number(old.Instances), number(desired.Spec.Instances), effect)
	compare("spec.postgresql.version", number(old.Version), number(desired.Spec.Version), api.EffectRestart)
	names := maps.Clone(old.Parameters)
	if names == nil {
		names = map[string]string{}
	}
	maps.Copy(names, desired.Spec.Parameters)
	for _, name := range slices.Sorted(maps.Keys(names)) {
		compare("spec.postgresql.parameters."+name, old.Parameters[name], desired.Spec.Parameters[name],
			api.EffectReload)
	}
	return plan, nil
}

// Switchover implements server.Operator. It completes immediately.
func (b *Backend) Switchover(_ context.Context, cluster, to string) (uint64, error) {
	if err := b.injectedError(); err != nil {
		return 0, err
	}
	return b.promote(cluster, to), nil
}

// promote starts a new epoch with the instance to as primary. The default is the second instance.
func (b *Backend) promote(cluster, to string) uint64 {
	if to == "" {
		to = cluster + "-2"
	}
	b.UpdateHeartbeats(func(live []api.LiveStatus, _ map[string]time.Duration) {
		for i := range live {
			if strings.HasPrefix(live[i].Instance, cluster+"-") {
				live[i].Role, live[i].Streaming = api.RoleStandby, live[i].Instance != to
			}
			if live[i].Instance == to {
				live[i].Role = api.RolePrimary
			}
		}
	})
	return b.Update(func(s *State) {
		l := s.Leaderships[cluster]
		for _, i := range s.Instances {
			if i.Name != to {
				continue
			}
			l.Rule.Standbys = slices.Clone(l.Rule.Standbys)
			if at := slices.Index(l.Rule.Standbys, i.Incarnation); at >= 0 {
				l.Rule.Standbys[at] = l.Rule.Primary
			}
			l.Primary, l.Rule.Primary = i.Incarnation, i.Incarnation
		}
		l.Epoch++
		s.Events = append(s.Events, model.Event{
			Index: s.LastIndex, At: FixedTime, Severity: model.SeverityInfo, Cluster: cluster, Instance: to,
			Epoch: l.Epoch, Kind: "primary.steady", Message: "is primary",
		})
	})
}

// Reconcile implements server.Operator.
func (b *Backend) Reconcile(context.Context, string) error { return nil }

// Failover implements server.Operator.
func (b *Backend) Failover(_ context.Context, cluster string, request api.PromotionRequest) (uint64, error) {
	if !request.AllowDataLoss {
		return 0, model.Errorf(model.CodeRefused, "the primary of %s is healthy", cluster).
			WithHint("use pgctl switchover %s", cluster)
	}
	return b.promote(cluster, request.To), nil
}

// DrainHost implements server.HostWriter. It does not move instances.
func (b *Backend) DrainHost(_ context.Context, name string, drained bool) (uint64, error) {
	if err := b.injectedError(); err != nil {
		return 0, err
	}
	return b.Update(func(s *State) {
		for at, h := range s.Hosts {
			if h.Name == name {
				next := *h
				next.Drained = drained
				s.Hosts[at] = &next
			}
		}
	}), nil
}

// RemoveHost implements server.HostWriter.
func (b *Backend) RemoveHost(_ context.Context, name string) (uint64, error) {
	if err := b.injectedError(); err != nil {
		return 0, err
	}
	return b.Update(func(s *State) {
		s.Hosts = slices.DeleteFunc(slices.Clone(s.Hosts), func(h *model.Host) bool { return h.Name == name })
	}), nil
}

// RequestMaintenance implements server.Operator. It records an event; only pause and resume take effect.
func (b *Backend) RequestMaintenance(
	_ context.Context, cluster string, request api.MaintenanceRequest,
) (uint64, error) {
	if err := b.injectedError(); err != nil {
		return 0, err
	}
	return b.Update(func(s *State) {
		if request.Action == api.MaintenancePause || request.Action == api.MaintenanceResume {
			s.Leaderships[cluster].Paused = request.Action == api.MaintenancePause
		}
		s.Events = append(s.Events, model.Event{
			Index: s.LastIndex, At: FixedTime, Severity: model.SeverityInfo, Cluster: cluster,
			Instance: request.Instance, Kind: "request." + string(request.Action),
			Message: fmt.Sprintf("rolling %v, pending %v, scheduled %v", request.Rolling, request.Pending,
				request.At != nil),
		})
	}), nil
}

// View implements server.Operator.
func (b *Backend) View(_ context.Context, cluster string) (json.RawMessage, error) {
	return json.RawMessage(fmt.Sprintf(`{"cluster":%q,"epoch":1}`, cluster)), nil
}

// Password implements server.Passwords.
func (b *Backend) Password(_ context.Context, cluster, user string) (string, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if text, ok := b.secrets[cluster+"/"+user]; ok {
		return text, nil
	}
	return "", model.Errorf(model.CodeNotFound, "cluster %s has no user %q", cluster, user).WithHint("it has: app")
}

// Rotate implements server.Passwords.
func (b *Backend) Rotate(ctx context.Context, cluster, user string) (string, uint64, error) {
	if _, err := b.Password(ctx, cluster, user); err != nil {
		return "", 0, err
	}
	b.mu.Lock()
	b.secrets[cluster+"/"+user] += "-new"
	text := b.secrets[cluster+"/"+user]
	b.mu.Unlock()
	return text, b.Update(func(*State) {}), nil
}

// Instances implements server.Live.
func (b *Backend) Instances(cluster string) []api.LiveStatus {
	b.mu.Lock()
	defer b.mu.Unlock()
	var out []api.LiveStatus
	for n, i := range b.state.Instances {
		if i.Cluster != cluster {
			continue
		}
		// The lists usually have the same order. Always searching is too slow for 1,000 clusters under -race.
		if n >= len(b.live) || b.live[n].Incarnation != i.Incarnation {
			n = slices.IndexFunc(b.live, func(l api.LiveStatus) bool { return l.Incarnation == i.Incarnation })
		}
		if n >= 0 {
			out = append(out, b.live[n])
		}
	}
	return out
}

// Hosts implements server.Live.
func (b *Backend) Hosts() map[string]time.Duration {
	b.mu.Lock()
	defer b.mu.Unlock()
	return maps.Clone(b.heartbeatAges)
}

// Servers implements server.Servers.
func (b *Backend) Servers(context.Context) (api.Servers, error) {
	lastContact := int64(90)
	return api.Servers{Change: "db3 joins", Advice: "have three", DetectionTimeoutMs: 500, Servers: []api.Server{
		{Name: "db1", DataCenter: "a", Address: "10.0.0.11:7433", Role: "leader", Index: 7},
		{
			Name: "db2", DataCenter: "b", Address: "10.0.0.12:7433", Role: "follower", Index: 7,
			LastContactMs: &lastContact, RoundTripUs: 1240,
		},
	}}, nil
}

// Recover implements server.Servers.
func (b *Backend) Recover(_ context.Context, lost []string) (uint64, error) {
	if !slices.Equal(lost, []string{"db2"}) {
		return 0, model.Errorf(model.CodeConflict, "lost servers must be named: db2").At("lost")
	}
	return 8, b.injectedError()
}

// Save implements server.Snapshots.
func (b *Backend) Save(_ context.Context, to io.Writer) error {
	if err := b.injectedError(); err != nil {
		return err
	}
	_, err := io.WriteString(to, "snapshot of the world")
	return err
}

// Restore implements server.Snapshots.
func (b *Backend) Restore(_ context.Context, from io.Reader) error {
	text, err := io.ReadAll(from)
	if err != nil {
		return err
	}
	if string(text) != "snapshot of the world" {
		return model.Errorf(model.CodeInvalid, "not a pgctl snapshot")
	}
	b.Update(func(s *State) {
		for _, l := range s.Leaderships {
			l.Phase = model.Unknown
		}
	})
	return nil
}

// Redact implements server.Manifests.
func (b *Backend) Redact(c *model.Cluster) *model.Cluster {
	shown := *c
	shown.Spec.HBA = nil
	return &shown
}

// Encode implements server.Manifests: a list of one document.
func (b *Backend) Encode(c *model.Cluster) ([]byte, error) {
	return yaml.Marshal([]document{{
		Name: c.Name, Version: c.Spec.Version, Instances: c.Spec.Instances, Parameters: c.Spec.Parameters,
	}})
}
