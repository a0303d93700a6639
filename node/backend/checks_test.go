package backend

import (
	"fmt"
	"strings"
	"testing"

	"github.com/pgctl/pgctl/model"
)

func TestCheckVolumes(t *testing.T) {
	hosts := []*model.Host{{Pools: []string{"default", "plain"}, EnforcingPools: []string{"default"}}}
	for want, spec := range map[string]model.ClusterSpec{
		"[] []":                         {Pool: "plain"},
		"spec.volume.size: is required": {},
		"rounded up to 1Gi":             {VolumeSize: "100Mi"},
		"no host enforces its size":     {Pool: "plain", VolumeSize: "1Gi", AutoGrow: model.AutoGrow{Maximum: "2Gi"}},
		"no host has storage pool log":  {VolumeSize: "1Gi", WALVolume: model.Volume{Size: "1Gi", Pool: "log"}},
	} {
		cluster := &model.Cluster{Spec: spec}
		if got := fmt.Sprint(checkVolumes(hosts, nil, cluster)); !strings.Contains(got, want) {
			t.Errorf("%+v: got %s, want %s", spec, got, want)
		}
		if refused, _ := checkVolumes(hosts, cluster, cluster); len(refused) > 0 {
			t.Errorf("an unchanged volume blocks other changes: %v", refused)
		}
	}
}
