package instance

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/pgctl/pgctl/model"
)

func TestReadinessIsTriedOnlyOnEvidenceOrRarely(t *testing.T) {
	b := newFixture(t)
	s := b.startOpen(nil)
	now := time.Hour
	keeper := &readinessKeeper{env: s.observer.env, cluster: s.cluster}
	keeper.now = func() time.Duration { return now }

	task := b.task
	task.View.Leadership.Phase = model.Steady
	task.View.Postgres.Open = true
	triesAfter := func(d time.Duration) bool {
		now += d
		b.must(keeper.Reconcile(b.ctx, task))
		return keeper.local.at == now
	}

	if found := keeper.current; !triesAfter(0) || found().StartError != "" || found().PromotionError != "" {
		t.Fatalf("at first: %+v", found())
	}
	b.sql(s, "create table public.written as select 1")
	if triesAfter(time.Microsecond) {
		t.Error("a trial was repeated without evidence")
	}
	if !triesAfter(needTrial.Within) {
		t.Error("a trial was never repeated")
	}

	auto := filepath.Join(s.pg.PGData(), "postgresql.auto.conf")
	b.must(os.WriteFile(auto, []byte("shared_preload_libraries = 'absent'\n"), 0o600))
	task.View.Leadership.Phase = model.Recruiting
	if triesAfter(time.Microsecond) {
		t.Error("a trial ran during an election")
	}
	task.View.Leadership.Phase = model.Steady
	if !triesAfter(time.Microsecond) || !strings.Contains(keeper.current().StartError, "absent") {
		t.Errorf("with a missing library: %+v", keeper.current())
	}

	b.must(os.WriteFile(auto, nil, 0o600))
	if found, err := keeper.confirm(b.ctx); err != nil || found.StartError != "" {
		t.Errorf("after the repair: %+v: %v", found, err)
	}
}

func TestClientNetworks(t *testing.T) {
	got := clientNetworks(&model.ClusterSpec{
		SourceRanges: []string{"10.8.0.0/16", "127.0.0.0/8"},
		HBA: []string{
			"hostssl all all 10.8.0.0/16 scram-sha-256",
			"hostssl all all 10.9.0.0/16 scram-sha-256",
			"host all all 10.7.0.0/16 reject",
			"hostssl all all all scram-sha-256",
			"local all all peer",
		},
	})
	if want := "[10.8.0.0/16 10.9.0.0/16]"; fmt.Sprint(got) != want {
		t.Errorf("got %v, want %s", got, want)
	}
}

// A trial can take seconds, while the loss of a route is an outage.
func TestRoutesAreLookedUpDuringATrial(t *testing.T) {
	now := time.Hour
	keeper := &readinessKeeper{cluster: &clusterCache{}}
	keeper.now = func() time.Duration { return now }
	keeper.mu.Lock()
	defer keeper.mu.Unlock()

	before := keeper.current()
	keeper.cluster.cluster.Spec.SourceRanges = []string{"192.0.2.0/24"}
	now += needRoutes.Within
	if after := keeper.current(); after.Networks == before.Networks {
		t.Errorf("the routes are still those of the earlier spec: %+v", after)
	}
}
