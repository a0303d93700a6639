package placement

import (
	"slices"

	"github.com/pgctl/pgctl/model"
)

// A new instance needs this much for an empty data directory and its first WAL.
const (
	minFreeBytes  = 512 << 20
	minFreeInodes = 5000
)

// lowDisks returns the disks of h that are low on space and would get the data or WAL of a new instance.
func (h Host) lowDisks(spec *model.ClusterSpec) (low []model.DiskUsage) {
	for _, d := range h.Room.Disks {
		if d.Low && h.wouldUse(d, spec) {
			low = append(low, d)
		}
	}
	return low
}

func (h Host) wouldUse(d model.DiskUsage, spec *model.ClusterSpec) bool {
	getsData := slices.Contains(d.Pools, h.PoolFor(spec.Pool))
	getsWAL := spec.WALVolume.Pool != "" && slices.Contains(d.Pools, spec.WALVolume.Pool)
	return getsData || getsWAL
}

// faultyDisk returns the state of a stalled or failed disk that a new instance would depend on, or "".
func (h Host) faultyDisk(spec *model.ClusterSpec) model.DiskState {
	for _, f := range h.Faults {
		switch {
		case f.Raft && f.State == model.DiskStalled: // the daemon works without it
		case f.Instance != "" && h.isOnOtherDisks(f.Instance, spec):
		default:
			return f.State
		}
	}
	return ""
}

// isOnOtherDisks reports whether an instance is known to share no disk with a new one. What a volume shares is unknown.
func (h Host) isOnOtherDisks(instance string, spec *model.ClusterSpec) (apart bool) {
	for _, d := range h.Room.Disks {
		if !slices.Contains(d.Instances, instance) {
			continue
		}
		if d.Volume != "" || h.wouldUse(d, spec) {
			return false
		}
		apart = true
	}
	return apart
}

// isFull reports whether a disk that is low on space is of no use even as a last resort.
func isFull(d model.DiskUsage) bool {
	return d.FreeBytes < minFreeBytes || d.Percent() >= 99 || (d.Inodes > 0 && d.FreeInodes < minFreeInodes)
}
