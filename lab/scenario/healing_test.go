package scenario_test

import (
	"os"
	"slices"
	"testing"
	"time"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/api/client"
	"github.com/pgctl/pgctl/internal/writer"
	"github.com/pgctl/pgctl/lab/harness"
	"github.com/pgctl/pgctl/lab/hosts"
)

// TestSelfHealing destroys the Raft leader's host under writes. Without a command, all clusters regain their instances
// as whatif has predicted. It runs with PGCTL_LAB=all or PGCTL_LAB=healing.
func TestSelfHealing(t *testing.T) {
	if os.Getenv("PGCTL_LAB") != "healing" {
		requireFullLab(t)
	}
	requireLab(t)
	o := newOverloadOn(t, hosts.Config{Name: labName("pgctl-heal"), Sites: []int{2, 1, 1}})
	_, err := o.api.PutSetting(o.Context(), "replace_instances_after", []byte(`"10s"`), nil)
	o.must(err)
	names := clusterNames(4)
	writers := map[string]*writer.Writer{}
	o.apply(names)
	for _, name := range names {
		writers[name] = o.startWriter(name, writer.Config{Interval: 100 * time.Millisecond})
		defer writers[name].Stop()
	}
	before := o.awaitHealthy()
	servers, err := o.api.Servers(o.Context())
	o.must(err)
	victim, err := o.lab.Host(harness.RaftLeader(servers.Servers))
	o.must(err)
	predicted, err := o.api.WhatIf(o.Context(), victim.Name, "")
	o.must(err)
	loss := predicted.Losses[0]
	if !loss.RaftQuorum || len(loss.Clusters) == 0 {
		t.Fatalf("prediction: %+v", loss)
	}

	o.must(o.lab.Kill(o.Context(), victim))
	began := time.Now()
	o.await("the loss to show", func(c api.ClusterStatus) bool {
		return c.Name != loss.Clusters[0].Name || !c.Settled()
	})
	after := o.awaitHealthy()
	t.Logf("%d clusters were healthy again after %s", len(loss.Clusters), time.Since(began).Round(time.Second))
	for _, c := range loss.Clusters {
		detail, err := o.api.Cluster(o.Context(), c.Name, client.ReadOptions{})
		o.must(err)
		name, host := harness.Primary(detail)
		primary := api.InstanceRef{Instance: name, Host: host}
		asPredicted := (c.Outcome == api.LossContinues && after[c.Name].Epoch == before[c.Name].Epoch) ||
			(c.Outcome == api.LossFailsOver && (*c.NewPrimary == primary || slices.Contains(c.Alternatives, primary)))
		var on []string
		for _, i := range detail.Instances {
			on = append(on, i.Host)
		}
		if !asPredicted || len(on) != 3 || slices.Contains(on, victim.Name) || !slices.Contains(on, c.RoomOn[0]) {
			t.Errorf("predicted %+v, but the primary is %s and the instances are on %v", c, primary, on)
		}
	}
	for name, w := range writers {
		o.verify(name, w)
	}
}
