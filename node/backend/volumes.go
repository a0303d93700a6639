package backend

import (
	"slices"

	"github.com/pgctl/pgctl/model"
)

// checkVolumes compares the volumes of wanted with the pools that the hosts have. current is nil for a new cluster.
// What current has in common with wanted is not refused, so that it does not block other changes.
func checkVolumes(hosts []*model.Host, current, wanted *model.Cluster) (refused []*model.Error, warnings []string) {
	if wanted.Spec.Pool != "" && !slices.ContainsFunc(hosts, func(h *model.Host) bool { return len(h.Pools) > 0 }) {
		warnings = append(warnings, "spec.volume.storageClass has no effect: no host has storage pools")
	}
	for _, kind := range model.VolumeKinds {
		v := wanted.Spec.Volume(kind)
		exists, enforced := false, false
		for _, h := range hosts {
			pool := v.Pool
			if kind == model.DataVolume {
				pool = h.PoolFor(pool)
			}
			exists, enforced = exists || slices.Contains(h.Pools, pool), enforced || slices.Contains(h.EnforcingPools, pool)
		}
		changed := current == nil || current.Spec.Volume(kind) != v
		switch {
		case changed && kind == model.WALVolume && v.Pool != "" && !exists:
			refused = append(refused, model.Errorf(model.CodeRefused, "no host has storage pool %s", v.Pool).
				At(kind.Field()+".storageClass").WithHint("see pgctl host show"))
		case changed && enforced && v.Size == "":
			refused = append(refused, model.Errorf(model.CodeRefused, "is required, because the storage pool enforces it").
				At(kind.Field()+".size"))
		case enforced && v.Size != "" && model.SizeBytes(v.Size) < model.MinVolumeSize:
			warnings = append(warnings, kind.Field()+".size is rounded up to 1Gi, the smallest volume")
		case !enforced && v.AutoGrow.Maximum != "":
			warnings = append(warnings, "automatic growth of the "+string(kind)+
				" volume has no effect: no host enforces its size")
		}
	}
	return refused, warnings
}
