package volumes

import (
	"cmp"
	"math/bits"

	"github.com/pgctl/pgctl/model"
)

const (
	minStep = 1 << 30
	// roundingSlack is how far a volume may exceed the size it was asked for, due to the extent size of LVM.
	roundingSlack = 64 << 20
)

// sizing holds what the size of one volume depends on. All figures are in bytes.
type sizing struct {
	declared int64 // model.Cluster.VolumeBytes
	autoGrow model.AutoGrow
	current  int64
	used     int64
	setAside int64 // taken by earlier incarnations, and by one that a restore is about to replace
	creating bool  // the current incarnation or its successor has no data directory yet
}

// allowance returns the room that is added for the data that a reinitialization or a restore has set aside. Otherwise
// the new copy would not fit into a volume that is more than half full.
func (s sizing) allowance() int64 {
	if s.setAside <= s.declared/4 {
		return 0
	}
	return min(s.setAside+s.setAside/2, s.declared)
}

// required returns the size that the volume must have, regardless of its use.
func (s sizing) required() int64 {
	if s.creating {
		return s.declared + s.allowance()
	}
	return s.declared
}

// automatic returns the size that the volume's use calls for, which is the current one below the threshold.
func (s sizing) automatic() int64 {
	threshold := cmp.Or(s.autoGrow.Threshold, model.DefaultGrowThreshold)
	maximum := model.SizeBytes(s.autoGrow.Maximum)
	if maximum == 0 || model.PercentUsed(s.used, s.current) < threshold {
		return s.current
	}
	return max(s.current, min(s.current+max(s.current/4, minStep), maximum+s.allowance()))
}

// target returns the size to grow to next. The required size comes first, because a pool may have room for it but not
// for an automatic step.
func (s sizing) target() int64 {
	if s.required() > s.current {
		return s.required()
	}
	return s.automatic()
}

// grown returns the size that the cluster's other instances must follow, or 0 if they know it.
func (s sizing) grown() int64 {
	size := min(s.current-s.allowance(), model.SizeBytes(s.autoGrow.Maximum))
	if size <= s.declared+roundingSlack {
		return 0
	}
	return size
}

// inSteps rounds the use of u down to just above a whole percent, so that the reports of an idle instance do not
// change. A directory has no such scale, and one that is far below its declared size would show as empty: it keeps
// seven bits.
func inSteps(u model.VolumeUsage) model.VolumeUsage {
	if u.Enforced || u.Percent() > 50 {
		u.UsedBytes = min(u.UsedBytes, int64(max(u.Percent()-1, 0))*(u.SizeBytes/100+1))
	} else if shift := bits.Len64(uint64(u.UsedBytes)) - 7; shift > 0 {
		u.UsedBytes = u.UsedBytes >> shift << shift
	}
	return u
}
