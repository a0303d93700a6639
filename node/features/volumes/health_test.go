package volumes

import (
	"strings"
	"testing"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/health/healthtest"
)

func TestHealthOfVolumes(t *testing.T) {
	v := healthtest.Healthy(3, healthRules())
	v.Cluster.Spec.VolumeSize = "1Gi"
	v.Live[0].Volumes = []model.VolumeUsage{{Kind: model.DataVolume, SizeBytes: 1 << 30, UsedBytes: 3 << 29}}
	v.Live[1].Volumes = []model.VolumeUsage{
		{Kind: model.DataVolume, Enforced: true, SizeBytes: 1 << 30, UsedBytes: 1 << 29},
	}
	got := healthtest.Status(t, v)
	if got.Health != api.LevelHealthy || got.Volumes != "data 50% of 1024 MiB on shop-2" || len(got.Notes) != 1 ||
		!strings.Contains(got.Notes[0], "shop-1 uses 150% of its data volume of 1024 MiB; the size is not enforced") {
		t.Errorf("with a directory beyond its size: %+v", got)
	}
	v.Cluster.Spec.VolumeSize = "2Gi"
	got = healthtest.Status(t, v)
	if len(got.Problems) != 1 || got.Summary != "the data volume of shop-2 is growing to 2Gi" {
		t.Errorf("during growth: %+v", got)
	}
	v.Cluster.Status.Volumes.Errors = map[string]string{"shop-2": "pool fast is exhausted"}
	p := healthtest.Status(t, v).Problems
	if len(p) != 1 || !p[0].NeedsOperator || p[0].Reason != "pool fast is exhausted" {
		t.Errorf("with an exhausted pool: %+v", p)
	}
}
