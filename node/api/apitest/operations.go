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
func (w *World) injectedError() error {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.fail
}

// PutCluster implements server.Writer.
func (w *World) PutCluster(_ context.Context, cluster model.Cluster) (uint64, error) {
	err := w.injectedError()
	if err != nil {
		return 0, err
	}
	index := w.Change(func(f *Facts) {
		if old, ok := f.Clusters[cluster.Name]; ok && old.Revision != cluster.Revision {
			err = model.Errorf(model.CodeConflict, "cluster %s was modified concurrently", cluster.Name)
			return
		}
		if cluster.Port == 0 {
			cluster.Port = 5432 + len(f.Clusters)
		}
		cluster.Revision = f.At
		f.Clusters[cluster.Name] = &cluster
	})
	return index, err
}

// DeleteCluster implements server.Writer.
func (w *World) DeleteCluster(_ context.Context, name string, keep time.Duration) (uint64, error) {
	return w.edit(name, func(c *model.Cluster) { c.Deleted = &model.Deletion{At: Date, Keep: keep} })
}

// Undelete implements server.Writer.
func (w *World) Undelete(_ context.Context, name string) (uint64, error) {
	return w.edit(name, func(c *model.Cluster) { c.Deleted = nil })
}

func (w *World) edit(name string, edit func(*model.Cluster)) (uint64, error) {
	if err := w.injectedError(); err != nil {
		return 0, err
	}
	state := api.StateRunning
	index := w.Change(func(f *Facts) {
		c := *f.Clusters[name]
		edit(&c)
		c.Revision = f.At
		f.Clusters[name] = &c
		if c.Deleted != nil {
			state = api.StateStopped
		}
	})
	w.Heartbeat(func(live []api.Live, _ map[string]time.Duration) { // takes effect immediately
		for i := range live {
			if strings.HasPrefix(live[i].Instance, name+"-") {
				live[i].State, live[i].Applied = state, index
			}
		}
	})
	return index, nil
}

// PutSetting implements server.SettingWriter.
func (w *World) PutSetting(_ context.Context, key string, value json.RawMessage, revision *uint64) (uint64, error) {
	var err error
	index := w.Change(func(f *Facts) {
		if old := f.Settings[key].Revision; revision != nil && *revision != old {
			err = model.Errorf(model.CodeConflict, "%s is at revision %d, not %d", key, old, *revision)
			return
		}
		f.Settings[key] = Value{Text: value, Revision: f.At}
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
func (w *World) Parse(name string, body []byte) ([]server.Document, error) {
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
func (w *World) Plan(_ context.Context, _ server.State, current, desired *model.Cluster) (server.Plan, error) {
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
func (w *World) Switchover(_ context.Context, cluster, to string) (uint64, error) {
	if err := w.injectedError(); err != nil {
		return 0, err
	}
	return w.promote(cluster, to), nil
}

// promote starts a new epoch with the instance to as primary. The default is the second instance.
func (w *World) promote(cluster, to string) uint64 {
	if to == "" {
		to = cluster + "-2"
	}
	w.Heartbeat(func(live []api.Live, _ map[string]time.Duration) {
		for i := range live {
			if strings.HasPrefix(live[i].Instance, cluster+"-") {
				live[i].Role, live[i].Streaming = api.RoleStandby, live[i].Instance != to
			}
			if live[i].Instance == to {
				live[i].Role = api.RolePrimary
			}
		}
	})
	return w.Change(func(f *Facts) {
		l := f.Leaderships[cluster]
		for _, i := range f.Instances {
			if i.Name == to {
				l.Primary = i.Incarnation
			}
		}
		l.Epoch++
		f.Events = append(f.Events, model.Event{
			Index: f.At, At: Date, Severity: model.SeverityInfo, Cluster: cluster, Instance: to,
			Epoch: l.Epoch,
			Kind:  "primary.steady", Message: "is primary",
		})
	})
}

// Failover implements server.Operator.
func (w *World) Failover(_ context.Context, cluster string, request api.Move) (uint64, error) {
	if !request.AllowDataLoss {
		return 0, model.Errorf(model.CodeRefused, "the primary of %s is healthy", cluster).
			WithHint("use pgctl switchover %s", cluster)
	}
	return w.promote(cluster, request.To), nil
}

// DrainHost implements server.HostWriter. It does not move instances.
func (w *World) DrainHost(_ context.Context, name string, drained bool) (uint64, error) {
	if err := w.injectedError(); err != nil {
		return 0, err
	}
	return w.Change(func(f *Facts) {
		for at, h := range f.Hosts {
			if h.Name == name {
				next := *h
				next.Drained = drained
				f.Hosts[at] = &next
			}
		}
	}), nil
}

// RemoveHost implements server.HostWriter.
func (w *World) RemoveHost(_ context.Context, name string) (uint64, error) {
	if err := w.injectedError(); err != nil {
		return 0, err
	}
	return w.Change(func(f *Facts) {
		f.Hosts = slices.DeleteFunc(slices.Clone(f.Hosts), func(h *model.Host) bool { return h.Name == name })
	}), nil
}

// RequestMaintenance implements server.Operator. It records an event; only pause and resume take effect.
func (w *World) Order(
	_ context.Context, cluster string, request api.Order,
) (uint64, error) {
	if err := w.injectedError(); err != nil {
		return 0, err
	}
	return w.Change(func(f *Facts) {
		if request.Do == api.OrderPause || request.Do == api.OrderResume {
			f.Leaderships[cluster].Paused = request.Do == api.OrderPause
		}
		f.Events = append(f.Events, model.Event{
			Index: f.At, At: Date, Severity: model.SeverityInfo, Cluster: cluster,
			Instance: request.Instance, Kind: "order." + string(request.Do),
			Message: fmt.Sprintf("rolling %v, pending %v, scheduled %v", request.Rolling, request.Pending,
				request.At != nil),
		})
	}), nil
}

// View implements server.Operator.
func (w *World) View(_ context.Context, cluster string) (json.RawMessage, error) {
	return json.RawMessage(fmt.Sprintf(`{"cluster":%q,"epoch":1}`, cluster)), nil
}

// Password implements server.Passwords.
func (w *World) Password(_ context.Context, cluster, user string) (string, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if text, ok := w.secrets[cluster+"/"+user]; ok {
		return text, nil
	}
	return "", model.Errorf(model.CodeNotFound, "cluster %s has no user %q", cluster, user).WithHint("it has: app")
}

// Rotate implements server.Passwords.
func (w *World) Rotate(ctx context.Context, cluster, user string) (string, uint64, error) {
	if _, err := w.Password(ctx, cluster, user); err != nil {
		return "", 0, err
	}
	w.mu.Lock()
	w.secrets[cluster+"/"+user] += "-new"
	text := w.secrets[cluster+"/"+user]
	w.mu.Unlock()
	return text, w.Change(func(*Facts) {}), nil
}

// Instances implements server.Live.
func (w *World) Instances(cluster string) []api.Live {
	w.mu.Lock()
	defer w.mu.Unlock()
	var out []api.Live
	for _, l := range w.live {
		for _, i := range w.state.Instances {
			if i.Incarnation == l.Incarnation && i.Cluster == cluster {
				out = append(out, l)
			}
		}
	}
	return out
}

// Hosts implements server.Live.
func (w *World) Hosts() map[string]time.Duration {
	w.mu.Lock()
	defer w.mu.Unlock()
	return maps.Clone(w.heartbeatAges)
}

// Servers implements server.Servers.
func (w *World) Servers(context.Context) (api.Servers, error) {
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
func (w *World) Recover(_ context.Context, lost []string) (uint64, error) {
	if !slices.Equal(lost, []string{"db2"}) {
		return 0, model.Errorf(model.CodeConflict, "lost servers must be named: db2").At("lost")
	}
	return 8, w.injectedError()
}

// Save implements server.Snapshots.
func (w *World) Save(_ context.Context, to io.Writer) error {
	if err := w.injectedError(); err != nil {
		return err
	}
	_, err := io.WriteString(to, "snapshot of the world")
	return err
}

// Restore implements server.Snapshots.
func (w *World) Restore(_ context.Context, from io.Reader) error {
	text, err := io.ReadAll(from)
	if err != nil {
		return err
	}
	if string(text) != "snapshot of the world" {
		return model.Errorf(model.CodeInvalid, "not a pgctl snapshot")
	}
	w.Change(func(f *Facts) {
		for _, l := range f.Leaderships {
			l.Phase = model.Unknown
		}
	})
	return nil
}

// Hide implements server.Manifests.
func (w *World) Hide(c *model.Cluster) *model.Cluster {
	shown := *c
	shown.Spec.HBA = nil
	return &shown
}

// Encode implements server.Manifests: a list of one document.
func (w *World) Encode(c *model.Cluster) ([]byte, error) {
	return yaml.Marshal([]document{{
		Name: c.Name, Version: c.Spec.Version, Instances: c.Spec.Instances, Parameters: c.Spec.Parameters,
	}})
}
