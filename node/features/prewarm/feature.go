// Package prewarm keeps the successor of a primary warm. The primary's host lists the blocks that are in memory and
// publishes them through package handover, and the standbys that can be promoted load them.
//
// All of it is advice: a list that is wrong costs only reads, and nothing but a planned switchover waits for a load.
package prewarm

import (
	"errors"
	"maps"
	"slices"
	"sync"
	"time"

	"golang.org/x/time/rate"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/model/settings"
	"github.com/pgctl/pgctl/node/feature"
	"github.com/pgctl/pgctl/node/health"
	"github.com/pgctl/pgctl/node/peer"
	"github.com/pgctl/pgctl/node/service"
	"github.com/pgctl/pgctl/raftstore/fsm"
)

var rateSetting = settings.Key[string]{
	Name:    "prewarm.rate",
	Default: "50Mi",
	Doc:     "Bytes per second that a host reads to load the hot blocks of primaries, or off",
	Check: func(text string) error {
		if size, _ := model.ParseSize(text); size < 1e6 && text != "off" {
			return errors.New("must be off or a size of at least 1M, such as 100Mi")
		}
		return nil
	},
}

// rateOf returns the bytes per second, or 0 if the feature is off.
func rateOf(state *fsm.State) float64 {
	size, _ := model.ParseSize(rateSetting.Get(state.SettingValue))
	return size
}

// burstBytes is what a host can read at once after a pause.
const burstBytes = 4 << 20

// New returns the feature that keeps standbys warm.
func New(env feature.Env) feature.Feature {
	h := &host{Env: env, limiter: rate.NewLimiter(0, burstBytes), keepers: map[service.Key]*keeper{}}

	return feature.Feature{
		HostControllers: []service.Controller{h.listController(), h.loadController()},
		Methods: map[string]peer.Method{
			methodList: peer.Handle(peer.ServersOnly, h.serveList),
			methodLoad: peer.Handle(peer.ServersOnly, h.serveLoad),
		},
		Details:  []feature.DetailsFunc{h.addDetails},
		Health:   []health.Rules{{Owner: "prewarm", Describe: describe}},
		Settings: []settings.Declaration{rateSetting},
		Hooks:    feature.Hooks{WarmUp: h.warmUp},
	}
}

// A host is the part of the feature that all local instances share.
type host struct {
	feature.Env
	limiter *rate.Limiter // in bytes

	mu      sync.Mutex
	keepers map[service.Key]*keeper
}

func keyOf(i model.Instance) service.Key {
	return service.Key{Cluster: i.Cluster, Instance: i.Name, Name: string(i.Incarnation)}
}

func (h *host) listController() service.Controller {
	return service.Controller{
		Name:    "hot-blocks",
		Topics:  []fsm.Topic{fsm.HostTopic(h.Config.Name), fsm.SettingsTopic},
		Pause:   time.Second,
		Routine: true,
		Wake: func() <-chan struct{} {
			_, changed := h.Node.Roles()
			return changed
		},
		Keys: func(state *fsm.State) service.Keys {
			roles, _ := h.Node.Roles()
			return h.keys(state, func(i model.Instance) uint64 { return service.Version(roles[i.Name]) })
		},
		New:       func(key service.Key) service.Step { return h.keeper(key).listStep },
		Interrupt: true,
	}
}

func (h *host) loadController() service.Controller {
	return service.Controller{
		Name:    "prewarm",
		Topics:  []fsm.Topic{fsm.HostTopic(h.Config.Name), fsm.SettingsTopic},
		Pause:   time.Second,
		Routine: true,
		Wake:    func() <-chan struct{} { return section.Changed(h.Handover) },
		Keys: func(state *fsm.State) service.Keys {
			return h.keys(state, func(i model.Instance) uint64 {
				l, _ := state.Leadership(i.Cluster)
				return service.Version(section.Version(h.Handover, i.Cluster), l.Primary, l.Epoch, isPromotable(state, i))
			})
		},
		New: func(key service.Key) service.Step { return h.keeper(key).loadStep },
	}
}

// keys returns a key for each local instance that has a peer, and forgets the instances that have left the host.
func (h *host) keys(state *fsm.State, version func(model.Instance) uint64) service.Keys {
	keys := service.Keys{}
	for i := range state.InstancesOf(h.Config.Name) {
		if rateOf(state) > 0 && len(slices.Collect(state.Instances(i.Cluster))) > 1 {
			keys[keyOf(i)] = version(i)
		}
	}

	h.mu.Lock()
	defer h.mu.Unlock()
	latest := h.Store.State() // the other controller may already know a newer instance
	maps.DeleteFunc(h.keepers, func(_ service.Key, k *keeper) bool {
		_, exists := k.instance(latest)
		return !exists
	})
	for key, k := range h.keepers {
		if _, isKept := keys[key]; !isKept {
			k.warmth.Store(nil)
		}
	}
	return keys
}

// keeper returns the keeper of a local instance, which it creates on first use.
func (h *host) keeper(key service.Key) *keeper {
	h.mu.Lock()
	defer h.mu.Unlock()

	if h.keepers[key] == nil {
		h.keepers[key] = newKeeper(h, key)
	}
	return h.keepers[key]
}

func isPromotable(state *fsm.State, i model.Instance) bool {
	c, _ := state.Cluster(i.Cluster)
	tags := c.Spec.Tags[i.Name]
	return i.Desired == model.DesiredRunning && tags.Promotable() && !i.Damaged()
}

// primaryOf returns the primary of a cluster and its epoch. It returns false during a change of primary.
func primaryOf(state *fsm.State, cluster string) (model.Instance, model.Epoch, bool) {
	l, _ := state.Leadership(cluster)
	return l.PrimaryAmong(slices.Collect(state.Instances(cluster))), l.Epoch, l.Phase == model.Steady
}

func (h *host) addDetails(i model.Instance, isPrimary bool, details *model.InstanceDetails) {
	h.mu.Lock()
	k := h.keepers[keyOf(i)]
	h.mu.Unlock()
	if k == nil {
		return
	}

	if warmth := k.warmth.Load(); warmth != nil && (!isPrimary || warmth.State == model.WarmthLoading) {
		details.Warmth = *warmth
	}
}

// describe names the instances that are not warm. That is no problem, since they can take over all the same.
func describe(h *health.Check, status *api.ClusterStatus) {
	for _, i := range h.Instances {
		if w := h.LiveOf(i.Incarnation).Warmth; w.CachedBytes < w.HotBytes/10*9 && !h.Unreachable(i.Incarnation) {
			status.Notes = append(status.Notes, w.Describe(i.Name))
		}
	}
}
