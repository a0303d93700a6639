package e2e

import (
	"fmt"
	"path/filepath"
	"strings"
	"testing"

	"github.com/pgctl/pgctl/node/api"
)

// A cluster is stopped and started, deleted and brought back: its rows are there each time. Purged, its
// data goes from every host, also from one that was away; a new cluster of the name is not touched.
func TestClusterLifecycle(t *testing.T) {
	apply(t, manifest("life", 2))
	waitHealthy(t, "life", 1)
	w := startWriter(t, "life")
	waitForWrites(t, w)
	w.Stop()
	apply(t, manifest("life", 0))
	waitStopped(t, "life")
	apply(t, manifest("life", 2))
	waitHealthy(t, "life", 1)
	checkNoDataLoss(t, w)

	mustRun(t, "delete", "life", "--yes", "life", "--keep", "1h")
	waitStopped(t, "life")
	if out := mustFail(t, manifest("life", 2), "apply", "-f", "-", "--yes"); !strings.Contains(out, "undelete") {
		t.Errorf("apply of a deleted cluster does not say how to get it back: %s", out)
	}
	mustRun(t, "undelete", "life", "--wait")
	waitHealthy(t, "life", 1)
	checkNoDataLoss(t, w)

	old := getJSON[api.ClusterDetail](t, "show", "life")
	_, primary := primaryOf(t, "life")
	offline := ""
	for _, i := range old.Instances {
		if i.Host != primary {
			offline = i.Host
		}
	}
	killHost(t, offline)
	mustRun(t, "delete", "life", "--yes", "life", "--keep", "1s")
	eventually(t, "the cluster is purged", func() (bool, string) {
		out, _ := runCLI("", "list", "-o", "json")
		return !strings.Contains(out, `"life"`), out
	})
	apply(t, manifest("life", 1))
	waitHealthy(t, "life", 0)
	if fresh := getJSON[api.ClusterDetail](t, "show", "life"); fresh.Leadership.SystemID == old.Leadership.SystemID {
		t.Error("the new cluster has the old one's data")
	}
	mustRun(t, "dev", "start", offline)
	for _, i := range old.Instances {
		pattern := filepath.Join(testbed.dir, i.Host, "data/instances", i.Name, string(i.Incarnation)+"*")
		eventually(t, "the data of "+i.Name+" is removed", func() (bool, string) {
			return countFiles(t, pattern) == 0, pattern + " is there"
		})
	}
	waitForResult(t, dsn(t, "life"), "SELECT count(*) FROM pg_tables WHERE tablename = 'pgctl_writer'", "0")
	purgeCluster(t, "life")
}

// purgeCluster deletes a cluster with its data, which would fill the disk after some scenarios.
func purgeCluster(t *testing.T, cluster string) {
	t.Helper()
	mustRun(t, "delete", cluster, "--yes", cluster, "--keep", "1s")
	purgedClusters = append(purgedClusters, cluster)
}

var purgedClusters []string

// waitStopped waits until no server of a cluster runs; its data is there.
func waitStopped(t *testing.T, cluster string) {
	t.Helper()
	eventually(t, cluster+" is stopped", func() (bool, string) {
		running := countFiles(t, testbed.dir+"/*/data/instances/"+cluster+"-*/????????/pgdata/postmaster.pid")
		status := getJSON[api.Status](t, "status", cluster)
		return running == 0 && status.Health == api.LevelStopped, fmt.Sprint(running, " run: ", status.Summary)
	})
	if countFiles(t, testbed.dir+"/*/data/instances/"+cluster+"-*/????????/pgdata/PG_VERSION") == 0 {
		t.Errorf("the data of %s is gone", cluster)
	}
}
