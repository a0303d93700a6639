package backend

import (
	"slices"
	"strings"
	"unicode"

	"github.com/pgctl/pgctl/manifest"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/model/names"
	"github.com/pgctl/pgctl/model/settings"
	pgconfig "github.com/pgctl/pgctl/postgres/config"
	"github.com/pgctl/pgctl/postgres/tuning"
	"github.com/pgctl/pgctl/raftstore/fsm"
)

// checkDNSNames returns an error if a cluster would take a DNS name of another, of any team.
func checkDNSNames(state *fsm.State, wanted *model.Cluster) error {
	scheme := names.FromSettings(state.SettingValue)
	if current, ok := state.Cluster(wanted.Name); ok && scheme.For(&current) == scheme.For(wanted) {
		return nil // without copying all clusters, which a git source would do once per manifest
	}
	return scheme.CheckCluster(wanted, slices.Collect(state.Clusters()))
}

// checkNameSetting returns an error if a change to a setting would give two clusters the same DNS name.
func checkNameSetting(state *fsm.State, key, value string) error {
	if !names.IsSetting(key) {
		return nil
	}
	changed := func(k string) string {
		if k == key {
			return value
		}
		return state.SettingValue(k)
	}
	return names.FromSettings(changed).Check(slices.Collect(state.Clusters()))
}

// checkTested refuses to give a cluster a major version that is newer than the tested ones, unless the installation
// allows it. A cluster that has such a version can still be changed after the permission is withdrawn.
func checkTested(lookup settings.Lookup, current, wanted *model.Cluster) error {
	version := wanted.Spec.Version
	if version <= pgconfig.NewestMajor || (current != nil && current.Spec.Version == version) ||
		settings.AllowUntestedMajors.Get(lookup) {
		return nil
	}
	return model.Errorf(model.CodeRefused, "PostgreSQL %d is newer than %d, the newest version that pgctl was tested with",
		version, pgconfig.NewestMajor).At("spec.postgresql.version").
		WithHint("upgrade pgctl, or have an admin run pgctl system setting set %s true", settings.AllowUntestedMajors.Name)
}

// checkVolumes compares the volumes of wanted with the pools that the hosts have. current is nil for a new cluster.
// What current has in common with wanted is not refused, so that it does not block other changes.
func checkVolumes(hosts []*model.Host, current, wanted *model.Cluster) (refused []*model.Error, warnings []string) {
	if wanted.Spec.Pool != "" && !slices.ContainsFunc(hosts, func(h *model.Host) bool { return len(h.Pools) > 0 }) {
		warnings = append(warnings, "spec.volume.storageClass has no effect: no host has storage pools")
	}

	for _, kind := range model.VolumeKinds {
		v := wanted.Spec.Volume(kind)
		exists := false
		enforced := false
		for _, h := range hosts {
			pool := v.Pool
			if kind == model.DataVolume {
				pool = h.PoolFor(pool)
			}
			exists = exists || slices.Contains(h.Pools, pool)
			enforced = enforced || slices.Contains(h.EnforcingPools, pool)
		}

		changed := current == nil || current.Spec.Volume(kind) != v
		resized := current == nil || current.Spec.Volume(kind).Size != v.Size
		switch {
		case resized && v.Size != "" && model.SizeBytes(v.Size) < leastUsableSize:
			refused = append(refused, tooSmall(v.Size).At(kind.Field()+".size"))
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

// leastUsableSize is the bytes that an empty cluster and its first few WAL segments take.
const leastUsableSize = 100_000_000

// tooSmall refuses the size of a volume. Its hint assumes that the unit was forgotten or mistaken.
func tooSmall(size string) *model.Error {
	refusal := model.Errorf(model.CodeRefused, "%s means %s, which is too small for PostgreSQL",
		size, model.FormatBytes(model.SizeBytes(size)))
	number := strings.TrimRightFunc(size, unicode.IsLetter)
	return refusal.WithHint("use at least 100M, and write gigabytes as in %.20sGi", number)
}

// checkSharedBuffers refuses a new value of shared_buffers with which PostgreSQL could not run on one of hosts.
func checkSharedBuffers(hosts []*model.Host, current, wanted *model.Cluster) *model.Error {
	buffers := pgconfig.SharedBuffers(wanted.Spec.Parameters)
	if current != nil && buffers <= pgconfig.SharedBuffers(current.Spec.Parameters) {
		return nil
	}
	for _, h := range hosts {
		if h.Capacity != nil && h.Capacity.Memory > 0 && buffers >= h.Capacity.Memory {
			return model.Errorf(model.CodeRefused, "%s is more than all the memory of %s, which has %s",
				model.FormatBytes(buffers), h.Name, model.FormatBytes(h.Capacity.Memory)).
				At("spec.postgresql.parameters.shared_buffers").WithHint("a quarter of the instance's memory is usual")
		}
	}
	return nil
}

// explainTuning adds to the changes of derived parameters how they were derived. current is nil for a new cluster.
func explainTuning(changes []manifest.Change, current, wanted *model.Cluster) {
	derived := tuning.Derive(wanted)
	for i, c := range changes {
		name, isParameter := strings.CutPrefix(c.Path, "spec.postgresql.parameters.")
		switch {
		case !isParameter || c.Reason != "":
		case wanted.IsTuned(name):
			changes[i].Reason = "tuned: " + derived[name].Reason
		case current != nil && current.IsTuned(name):
			changes[i].Reason = "no longer tuned"
		}
	}
}
