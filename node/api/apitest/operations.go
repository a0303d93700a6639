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

	"github.com/pgctl/pgctl/node/api"
	"github.com/pgctl/pgctl/node/api/server"
	"github.com/pgctl/pgctl/node/model"
)

// injectedError returns the error set by Fail.
func (b *World) injectedError() error {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.fail
}

// PutCluster implements server.Writer.
func (b *World) PutCluster(_ context.Context, cluster model.Cluster) (uint64, error) {
	err := b.injectedError()
	if err != nil {
		return 0, err
	}
	index := b.Change(func(s *Facts) {
		if old, ok := s.Clusters[cluster.Name]; ok && old.Revision != cluster.Revision {
			err = model.Errorf(model.CodeConflict, "cluster %s was modified concurrently", cluster.Name)
			return
		}
		if cluster.Port == 0 {
			cluster.Port = 5432 + len(s.Clusters)
		}
		cluster.Revision = s.At
		s.Clusters[cluster.Name] = &cluster
	})
	return index, err
}

// DeleteCluster implements server.Writer.
func (b *World) DeleteCluster(_ context.Context, name string, keep time.Duration) (uint64, error) {
	return b.edit(name, func(c *model.Cluster) { c.Deleted = &model.Deletion{At: Date, Keep: keep} })
}

// Undelete implements server.Writer.
func (b *World) Undelete(_ context.Context, name string) (uint64, error) {
	return b.edit(name, func(c *model.Cluster) { c.Deleted = nil })
}

func (b *World) edit(name string, edit func(*model.Cluster)) (uint64, error) {
	if err := b.injectedError(); err != nil {
		return 0, err
	}
	state := api.StateRunning
	index := b.Change(func(s *Facts) {
		c := *s.Clusters[name]
		edit(&c)
		c.Revision = s.At
		s.Clusters[name] = &c
		if c.Deleted != nil {
			state = api.StateStopped
		}
	})
	b.Heartbeat(func(live []api.Live, _ map[string]time.Duration) { // takes effect immediately
		for i := range live {
			if strings.HasPrefix(live[i].Instance, name+"-") {
				live[i].State, live[i].Applied = state, index
			}
		}
	})
	return index, nil
}

// PutSetting implements server.SettingWriter.
func (b *World) PutSetting(_ context.Context, key string, value json.RawMessage, revision *uint64) (uint64, error) {
	var err error
	index := b.Change(func(s *Facts) {
		if old := s.Settings[key].Revision; revision != nil && *revision != old {
			err = model.Errorf(model.CodeConflict, "%s is at revision %d, not %d", key, old, *revision)
			return
		}
		s.Settings[key] = Value{Text: value, Revision: s.At}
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
func (b *World) Parse(name string, body []byte) ([]server.Document, error) {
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

// Plan implements server.Manifests.
func (b *World) Plan(_ context.Context, _ server.State, current, desired *model.Cluster) (server.Plan, error) {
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
func (b *World) Switchover(_ context.Context, cluster, to string) (uint64, error) {
	if err := b.injectedError(); err != nil {
		return 0, err
	}
	return b.promote(cluster, to), nil
}

// promote starts a new epoch with the instance to as primary. The default is the second instance.
func (b *World) promote(cluster, to string) uint64 {
	if to == "" {
		to = cluster + "-2"
	}
	b.Heartbeat(func(live []api.Live, _ map[string]time.Duration) {
		for i := range live {
			if strings.HasPrefix(live[i].Instance, cluster+"-") {
				live[i].Role, live[i].Streaming = api.RoleStandby, live[i].Instance != to
			}
			if live[i].Instance == to {
				live[i].Role = api.RolePrimary
			}
		}
	})
	return b.Change(func(s *Facts) {
		l := s.Leaderships[cluster]
		for _, i := range s.Instances {
			if i.Name == to {
				l.Primary = i.Incarnation
			}
		}
		l.Epoch++
		s.Events = append(s.Events, model.Event{
			Index: s.At, At: Date, Severity: model.SeverityInfo, Cluster: cluster, Instance: to,
			Epoch: l.Epoch, Kind: "primary.steady", Message: "is primary",
		})
	})
}

// Failover implements server.Operator.
func (b *World) Failover(_ context.Context, cluster string, request api.Move) (uint64, error) {
	if !request.AllowDataLoss {
		return 0, model.Errorf(model.CodeRefused, "the primary of %s is healthy", cluster).
			WithHint("use pgctl switchover %s", cluster)
	}
	return b.promote(cluster, request.To), nil
}

// DrainHost implements server.HostWriter. It does not move instances.
func (b *World) DrainHost(_ context.Context, name string, drained bool) (uint64, error) {
	if err := b.injectedError(); err != nil {
		return 0, err
	}
	return b.Change(func(s *Facts) {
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
func (b *World) RemoveHost(_ context.Context, name string) (uint64, error) {
	if err := b.injectedError(); err != nil {
		return 0, err
	}
	return b.Change(func(s *Facts) {
		s.Hosts = slices.DeleteFunc(slices.Clone(s.Hosts), func(h *model.Host) bool { return h.Name == name })
	}), nil
}

// RequestMaintenance implements server.Operator. It records an event; only pause and resume take effect.
func (b *World) Order(
	_ context.Context, cluster string, request api.Order,
) (uint64, error) {
	if err := b.injectedError(); err != nil {
		return 0, err
	}
	return b.Change(func(s *Facts) {
		if request.Do == api.OrderPause || request.Do == api.OrderResume {
			s.Leaderships[cluster].Paused = request.Do == api.OrderPause
		}
		s.Events = append(s.Events, model.Event{
			Index: s.At, At: Date, Severity: model.SeverityInfo, Cluster: cluster,
			Instance: request.Instance, Kind: "request." + string(request.Do),
			Message: fmt.Sprintf("rolling %v, pending %v, scheduled %v", request.Rolling, request.Pending,
				request.At != nil),
		})
	}), nil
}

// View implements server.Operator.
func (b *World) View(_ context.Context, cluster string) (json.RawMessage, error) {
	return json.RawMessage(fmt.Sprintf(`{"cluster":%q,"epoch":1}`, cluster)), nil
}

// Password implements server.Passwords.
func (b *World) Password(_ context.Context, cluster, user string) (string, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if text, ok := b.secrets[cluster+"/"+user]; ok {
		return text, nil
	}
	return "", model.Errorf(model.CodeNotFound, "cluster %s has no user %q", cluster, user).WithHint("it has: app")
}

// Rotate implements server.Passwords.
func (b *World) Rotate(ctx context.Context, cluster, user string) (string, uint64, error) {
	if _, err := b.Password(ctx, cluster, user); err != nil {
		return "", 0, err
	}
	b.mu.Lock()
	b.secrets[cluster+"/"+user] += "-new"
	text := b.secrets[cluster+"/"+user]
	b.mu.Unlock()
	return text, b.Change(func(*Facts) {}), nil
}

// Instances implements server.Live.
func (b *World) Instances(cluster string) []api.Live {
	b.mu.Lock()
	defer b.mu.Unlock()
	var out []api.Live
	for _, l := range b.live {
		for _, i := range b.state.Instances {
			if i.Incarnation == l.Incarnation && i.Cluster == cluster {
				out = append(out, l)
			}
		}
	}
	return out
}

// Hosts implements server.Live.
func (b *World) Hosts() map[string]time.Duration {
	b.mu.Lock()
	defer b.mu.Unlock()
	return maps.Clone(b.heartbeatAges)
}

// Servers implements server.Servers.
func (b *World) Servers(context.Context) (api.Servers, error) {
	lastContact := int64(90)
	return api.Servers{Change: "db3 joins", Advice: "have three", DetectionTimeoutMs: 500, Servers: []api.Server{
		{Name: "db1", DataCenter: "a", Address: "10.0.0.11:7433", Role: "leader", Index: 7},
		{
			Name: "db2", DataCenter: "b", Address: "10.0.0.12:7433", Role: "follower", Index: 7,
			HeardMs: &lastContact, RoundTripUs: 1240,
		},
	}}, nil
}

// Recover implements server.Servers.
func (b *World) Recover(_ context.Context, lost []string) (uint64, error) {
	if !slices.Equal(lost, []string{"db2"}) {
		return 0, model.Errorf(model.CodeConflict, "lost servers must be named: db2").At("lost")
	}
	return 8, b.injectedError()
}

// Save implements server.Snapshots.
func (b *World) Save(_ context.Context, to io.Writer) error {
	if err := b.injectedError(); err != nil {
		return err
	}
	_, err := io.WriteString(to, "snapshot of the world")
	return err
}

// Restore implements server.Snapshots.
func (b *World) Restore(_ context.Context, from io.Reader) error {
	text, err := io.ReadAll(from)
	if err != nil {
		return err
	}
	if string(text) != "snapshot of the world" {
		return model.Errorf(model.CodeInvalid, "not a pgctl snapshot")
	}
	b.Change(func(s *Facts) {
		for _, l := range s.Leaderships {
			l.Phase = model.Unknown
		}
	})
	return nil
}

// Hide implements server.Manifests.
func (b *World) Hide(c *model.Cluster) *model.Cluster {
	shown := *c
	shown.Spec.HBA = nil
	return &shown
}

// Encode implements server.Manifests: a list of one document.
func (b *World) Encode(c *model.Cluster) ([]byte, error) {
	return yaml.Marshal([]document{{
		Name: c.Name, Version: c.Spec.Version, Instances: c.Spec.Instances, Parameters: c.Spec.Parameters,
	}})
}
