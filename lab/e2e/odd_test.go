package e2e

import (
	"encoding/json"
	"maps"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/api/client"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/apitest"
)

// Each odd variant of a running cluster is either refused, or passes through all controllers without a panic and
// without harm to its neighbor. FuzzStoredCluster in node/features explores further, without daemons.
func TestOddClustersStopNoController(t *testing.T) {
	rareCase(t, "clusters")

	extra := append([]string{"pgctl: {backup: {repository: " + archiveDir(t) + ", keep: 2}}"}, apitest.AllFeatures...)
	apply(t, manifest("odd", 2, extra...)+"---\n"+manifest("even", 2))
	waitHealthy(t, "odd", 1)
	waitHealthy(t, "even", 1)
	w := startWriter(t, "even")
	c, err := client.New(client.Config{
		Addresses: []string{addressOf("dev-1") + ":7432"}, CA: filepath.Join(testbed.dir, "ca.pem"),
		Cert: filepath.Join(testbed.dir, "operator.pem"), Key: filepath.Join(testbed.dir, "operator-key.pem"),
	})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	original := getJSON[api.ClusterDetail](t, "show", "odd").Cluster
	mutations := apitest.Mutations([]byte(toJSON(original.Spec)))
	accepted := 0
	for _, name := range slices.Sorted(maps.Keys(mutations)) {
		current, err := c.Cluster(t.Context(), "odd", client.ReadOptions{Consistent: true})
		if err != nil {
			t.Fatal(err)
		}
		next := model.Cluster{Name: original.Name, Team: original.Team, Revision: current.Cluster.Revision}
		decoder := json.NewDecoder(strings.NewReader(string(mutations[name])))
		if decoder.DisallowUnknownFields(); decoder.Decode(&next.Spec) != nil {
			continue
		}
		switch _, err := c.PutCluster(t.Context(), next); {
		case err == nil:
			accepted++
			time.Sleep(300 * time.Millisecond) // or the controllers would see only the next one
		case model.CodeOf(err) == model.CodeInternal:
			t.Errorf("%s: %v", name, err)
		}
	}
	if t.Logf("%d of %d variants were accepted", accepted, len(mutations)); accepted == 0 {
		t.Error("no controller has seen any")
	}
	if events := mustRun(t, "events"); strings.Contains(events, "panic") {
		t.Errorf("events:\n%s", events)
	}
	waitHealthy(t, "even", 1)
	waitForWrites(t, w)
	checkNoDataLoss(t, w)
	purgeCluster(t, "even")
	purgeCluster(t, "odd")
}
