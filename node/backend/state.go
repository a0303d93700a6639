package backend

import (
	"context"
	"encoding/json"
	"iter"
	"slices"
	"time"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/internal/clock"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/server"
	"github.com/pgctl/pgctl/raftstore"
)

// startupGrace is the period after startup in which requests wait for the local state to catch up instead of failing.
// If all daemons have just started, the client has no other daemon to try.
const startupGrace = 5 * time.Second

// stateReader implements [server.Reader].
type stateReader struct {
	store    *raftstore.Store
	started  time.Time
	caughtUp func() bool
}

func (r *stateReader) Index() (uint64, time.Duration) { return r.store.State().Index(), r.store.Age() }

func (r *stateReader) Changed(cluster string) uint64 {
	state := r.store.State()
	return max(state.Changed(raftstore.ClusterTopic(cluster)), state.Changed(raftstore.HostsTopic))
}

func (r *stateReader) State(ctx context.Context, consistent bool) (server.State, error) {
	for !r.caughtUp() {
		if time.Since(r.started) > startupGrace || clock.Sleep(ctx, 20*time.Millisecond) != nil {
			return nil, model.Errorf(model.CodeUnavailable,
				"this daemon has not caught up with the servers since it started").
				WithHint("try again, or connect to another daemon")
		}
	}
	if !consistent {
		return stateView{r.store.State(), r.store.Age()}, nil
	}
	if err := r.store.Linearize(ctx); err != nil {
		return nil, err
	}
	return stateView{r.store.State(), 0}, nil
}

func (r *stateReader) Wait(ctx context.Context, cluster string, index uint64) error {
	topic := raftstore.Everything
	if cluster != "" {
		topic = raftstore.ClusterTopic(cluster)
	}
	_, err := r.store.Wait(ctx, index, topic)
	return err
}

// stateView adapts a snapshot of the store to [server.State].
type stateView struct {
	*raftstore.State
	age time.Duration // time since the snapshot was last known to be current
}

func (s stateView) Index() (uint64, time.Duration) { return s.State.Index(), s.age }

func (s stateView) Cluster(name string) (*model.Cluster, bool) {
	c, ok := s.State.Cluster(name)
	return &c, ok
}

func (s stateView) Clusters() iter.Seq[*model.Cluster] { return pointers(s.State.Clusters()) }

func (s stateView) Leadership(cluster string) (*model.Leadership, bool) {
	if l, ok := s.State.Leadership(cluster); ok {
		return &l, true
	}
	return nil, false
}

func (s stateView) Instances(cluster string) []*model.Instance {
	if cluster != "" {
		return slices.Collect(pointers(s.State.Instances(cluster)))
	}
	var all []*model.Instance
	for c := range s.State.Clusters() {
		all = slices.AppendSeq(all, pointers(s.State.Instances(c.Name)))
	}
	return all
}

func (s stateView) Host(name string) (*model.Host, bool) {
	h, ok := s.State.Host(name)
	return &h, ok
}

func (s stateView) Hosts() []*model.Host { return slices.Collect(pointers(s.State.Hosts())) }

func (s stateView) Events(after uint64, cluster string, limit int) []model.Event {
	return s.State.Events(raftstore.EventFilter{Cluster: cluster, AfterIndex: after, Limit: limit})
}

func (s stateView) Setting(key string) ([]byte, uint64, bool) {
	setting, ok := s.State.Setting(key)
	return []byte(setting.Value), setting.Revision, ok
}

func (s stateView) Settings() []api.SettingEntry {
	all := []api.SettingEntry{} // encodes as [], not null
	for setting := range s.State.Settings() {
		all = append(all, api.SettingEntry{
			Key: setting.Key, Value: json.RawMessage(setting.Value), Revision: setting.Revision,
		})
	}
	return all
}

// pointers yields a pointer to a copy of each value.
func pointers[T any](values iter.Seq[T]) iter.Seq[*T] {
	return func(yield func(*T) bool) {
		for v := range values {
			if !yield(&v) {
				return
			}
		}
	}
}
