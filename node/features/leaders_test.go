package features_test

import (
	"errors"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/api/pgview"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/apitest"
	"github.com/pgctl/pgctl/node/feature"
	"github.com/pgctl/pgctl/node/feature/featuretest"
	"github.com/pgctl/pgctl/node/features"
	"github.com/pgctl/pgctl/node/service"
	"github.com/pgctl/pgctl/raftstore"
	"github.com/pgctl/pgctl/raftstore/fsm"
)

// leaders is an installation in virtual time, with some of the leader controllers as the daemon has them. The test
// plays the hosts through their heartbeats, in which all is well until it says otherwise.
type leaders struct {
	*featuretest.Installation
	t *testing.T

	mu   sync.Mutex
	edit func(*api.LiveStatus)
	// applications returns what the clients of a cluster do in a minute. Its default is nothing.
	applications func(cluster string, at time.Time) pgview.LoadPoint
}

// startLeaders must be called in a bubble. wrap, which may be nil, changes each controller.
func startLeaders(t *testing.T, wrap func(service.Controller) service.Controller, names ...string) *leaders {
	l := &leaders{t: t, edit: func(*api.LiveStatus) {}}
	l.Installation = featuretest.Start(t, func(env feature.Env) (selected feature.Feature) {
		store := env.Store.(*raftstore.Store)
		heartbeats := apitest.On(t, store)
		heartbeats.EditHeartbeats(func(s *api.LiveStatus) {
			cluster := s.Instance[:max(0, strings.LastIndex(s.Instance, "-"))] // a host's own heartbeat names no instance
			leadership, _ := store.State().Leadership(cluster)
			s.Epoch = leadership.Epoch
			s.Timeline = max(1, leadership.LastSteady().Timeline)

			l.mu.Lock()
			defer l.mu.Unlock()
			l.edit(s)
		})
		env.LiveStatus = heartbeats.LiveStatus
		env.HostStatus = heartbeats.HostStatus
		env.Postgres.Credential = func(model.OSUser) (*syscall.Credential, error) { return nil, errors.New("no such user") }

		daemon := features.Daemon{Raft: store, API: l.serve(heartbeats.LazyAPI())}
		for _, c := range features.All(env, daemon).LeaderControllers {
			if !slices.Contains(names, c.Name) {
				continue
			}
			if wrap != nil {
				c = wrap(c)
			}
			selected.LeaderControllers = append(selected.LeaderControllers, c)
		}
		if len(selected.LeaderControllers) != len(names) {
			t.Fatalf("not all of %v are leader controllers", names)
		}
		return selected
	})
	return l
}

// withLeader runs a story with one controller, three hosts and the cluster shop.
func withLeader(t *testing.T, name string, story func(*leaders)) {
	synctest.Test(t, func(t *testing.T) {
		l := startLeaders(t, nil, name)
		l.AddHosts(featuretest.Servers()...)
		l.Commit(apitest.Cluster(t, "shop")...)
		story(l)
	})
}

// report replaces the change that each heartbeat undergoes.
func (l *leaders) report(edit func(*api.LiveStatus)) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.edit = edit
}

// silence makes the heartbeats of a host an hour old.
func silence(host string) func(*api.LiveStatus) {
	return func(s *api.LiveStatus) {
		if s.Host == host {
			s.AgeMs = time.Hour.Milliseconds()
		}
	}
}

func (l *leaders) cluster(name string) *model.Cluster {
	c, _ := l.State().Cluster(name)
	return &c
}

func (l *leaders) editCluster(name string, edit func(*model.Cluster)) {
	l.t.Helper()
	c := l.cluster(name)
	edit(c)
	l.Commit(fsm.PutCluster{Cluster: *c})
}

func (l *leaders) countEvents(kind model.EventKind) (n int) {
	for _, e := range l.State().Events(fsm.EventFilter{}) {
		if e.Kind == kind {
			n++
		}
	}
	return n
}

// want fails the test unless a condition holds after d.
func (l *leaders) want(d time.Duration, what string, holds func() bool) {
	l.t.Helper()
	l.Sleep(d)
	if !holds() {
		l.t.Fatalf("at %s, expected: %s\n%+v", time.Now().UTC().Format(time.TimeOnly), what,
			l.State().Events(fsm.EventFilter{Limit: 5}))
	}
}

// promote returns the command that records a switchover of a cluster to a new timeline.
func promote(state *fsm.State, cluster string) fsm.Command {
	l, _ := state.Leadership(cluster)
	expect := fsm.ExpectLeadership(l)
	last := l.LastSteady().Timeline
	l.Epoch++
	l.SteadyEpoch = l.Epoch
	l.History = append(slices.Clone(l.History), model.TimelineRecord{
		Timeline: last + 1, Parent: last, Switch: 1, Epoch: l.Epoch, Primary: l.Primary, State: model.TimelineSteady,
	})
	return fsm.SetLeadership{Expect: expect, Next: l}
}

// useLevel2 ends the way back to the first release.
func (l *leaders) useLevel2(cluster string) {
	state := l.cluster(cluster).Repository(model.FirstRepository).State
	l.Commit(fsm.SetBackups{Cluster: cluster, Repository: model.FirstRepository, State: state, DropFormerKeys: true})
}

// rehearseUpgrade declares PostgreSQL 18 for a cluster, and reports that only its window is still to be awaited.
func (l *leaders) rehearseUpgrade(cluster, window string) {
	l.editCluster(cluster, func(c *model.Cluster) {
		c.Spec.Version = 18
		c.Spec.MaintenanceWindows = []string{window}
		c.Status.Upgrade = &model.Upgrade{}
	})
	waiting := *l.cluster(cluster).Status.Upgrade
	waiting.Phase = model.UpgradeWaiting
	l.Commit(fsm.SetUpgrade{Cluster: cluster, Upgrade: waiting})
}
