package model

import "slices"

// VolumeKind tells the volumes of an instance apart.
type VolumeKind string

// Kinds of volumes. The data volume also holds the WAL unless there is a WAL volume.
const (
	DataVolume VolumeKind = "data"
	WALVolume  VolumeKind = "wal"
)

// VolumeKinds lists all kinds of volumes.
var VolumeKinds = []VolumeKind{DataVolume, WALVolume}

// Field returns the section of the manifest that has the size and storageClass of k.
func (k VolumeKind) Field() string {
	if k == WALVolume {
		return "spec.pgctl.volume.wal"
	}
	return "spec.volume"
}

// MinVolumeSize is the size in bytes of the smallest enforced volume. XFS and the WAL need about half of it.
const MinVolumeSize = 1 << 30

// DefaultPool is the name of the pool that takes the place of data_dir, provided that it enforces sizes.
const DefaultPool = "default"

// Volume describes a volume that each instance of a cluster has.
type Volume struct {
	Size     string   `json:"size,omitempty"` // such as 8Gi
	Pool     string   `json:"pool,omitempty"`
	AutoGrow AutoGrow `json:"autoGrow,omitzero"`
}

// AutoGrow configures the automatic growth of a volume. The zero value disables it.
type AutoGrow struct {
	Maximum   string `json:"maximum,omitempty"`   // such as 100Gi
	Threshold int    `json:"threshold,omitempty"` // percent in use; 0 selects DefaultGrowThreshold
}

// DefaultGrowThreshold is the default of AutoGrow.Threshold.
const DefaultGrowThreshold = 80

// Volume returns the description of a volume, which is zero for a WAL volume that the spec does not ask for.
func (s *ClusterSpec) Volume(kind VolumeKind) Volume {
	if kind == WALVolume {
		return s.WALVolume
	}
	return Volume{Size: s.VolumeSize, Pool: s.Pool, AutoGrow: s.AutoGrow}
}

// VolumeStatus is what the hosts have reported about the volumes of a cluster. It is kept apart from the spec, so that
// automatic growth never makes a cluster differ from its manifest.
type VolumeStatus struct {
	Grown  map[VolumeKind]int64 `json:"grown,omitempty"`  // bytes that automatic growth has reached
	Errors map[string]string    `json:"errors,omitempty"` // why a volume is not created, mounted or grown, by instance
}

// VolumeBytes returns the size that each instance's volume must have: that of the spec or what automatic growth has
// reached, whichever is larger. It returns 0 if there is neither.
func (c *Cluster) VolumeBytes(kind VolumeKind) int64 {
	return max(SizeBytes(c.Spec.Volume(kind).Size), c.Status.Volumes.Grown[kind])
}

// SizeBytes is like ParseSize, but returns 0 for an invalid or empty size, and at most 2 EiB, so that the sum of two
// sizes does not overflow.
func SizeBytes(s string) int64 {
	size, _ := ParseSize(s)
	return int64(min(size, 1<<61))
}

// PoolFor returns the pool in which h places the data of a new instance whose spec names pool. The empty name stands
// for data_dir.
func (h *Host) PoolFor(pool string) string {
	switch {
	case slices.Contains(h.Pools, pool):
		return pool
	case slices.Contains(h.EnforcingPools, DefaultPool):
		return DefaultPool
	}
	return ""
}

// VolumeUsage is the observed use of one volume of an instance.
type VolumeUsage struct {
	Kind VolumeKind `json:"kind"`
	// Pool is set if the volume is Enforced. Otherwise it is a plain directory, and UsedBytes may exceed SizeBytes.
	Pool      string `json:"pool,omitempty"`
	Enforced  bool   `json:"enforced,omitempty"`
	SizeBytes int64  `json:"sizeBytes"` // 0 for a directory without a declared size
	UsedBytes int64  `json:"usedBytes"` // includes the file system's own structures if Enforced
}

// Percent returns the share in use, rounded up, or 0 if there is no size.
func (u VolumeUsage) Percent() int { return PercentUsed(u.UsedBytes, u.SizeBytes) }
