package placement

import (
	"slices"
	"strings"
	"testing"

	"github.com/pgctl/pgctl/model"
)

func TestLowDisksComeLastAndFullOnesNever(t *testing.T) {
	low := func(pool string, free int64) []model.DiskUsage {
		return []model.DiskUsage{{SizeBytes: 8 << 30, FreeBytes: free, Low: true, Pools: []string{pool}}}
	}
	r := Request{Cluster: cluster(3), Hosts: hosts("full a", "low a", "roomy a load=9")}
	r.Hosts[0].Room.Disks = low("", 250<<20)
	r.Hosts[1].Room.Disks = low("", 800<<20)
	r.Hosts[2].Room.Disks = low("unused", 0)

	plan, err := additions(r, nil, 3, true)
	want := []Assignment{{Host: "roomy"}, {Ordinal: 1, Host: "low"}}
	if !slices.Equal(plan.Add, want) || err == nil || !strings.Contains(err.Error(), "full: has a full disk") {
		t.Errorf("plan %+v, error %v", plan.Add, err)
	}
}
