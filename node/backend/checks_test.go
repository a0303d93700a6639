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
		"as in 20Gi":                    {Pool: "plain", VolumeSize: "20"},
		"as in 2Gi":                     {VolumeSize: "1Gi", WALVolume: model.Volume{Size: "2Mi", Pool: "plain"}},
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

func TestSharedBuffersMustFitTheHosts(t *testing.T) {
	hosts := []*model.Host{{Name: "unmeasured"}, {Name: "db-1", Capacity: &model.Capacity{Memory: 23 << 30}}}
	with := func(buffers string) *model.Cluster {
		return &model.Cluster{Spec: model.ClusterSpec{Parameters: map[string]string{"shared_buffers": buffers}}}
	}

	if err := checkSharedBuffers(hosts, with("1GB"), with("900GB")); err == nil || !strings.Contains(err.Message, "db-1") {
		t.Errorf("900GB on a host with 23: %v", err)
	}
	if err := checkSharedBuffers(hosts, nil, with("16GB")); err != nil {
		t.Error(err)
	}
	if err := checkSharedBuffers(hosts, with("900GB"), with("900GB")); err != nil {
		t.Errorf("an unchanged value blocks other changes: %v", err)
	}
}
