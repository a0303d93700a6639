package model

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"strings"
)

// DiskLowPercent is the share of a disk's bytes or inodes from which their use is a problem.
const DiskLowPercent = 90

// DiskUsage is the measured use of a file system, to about one percent.
type DiskUsage struct {
	Mount      string `json:"mount"`      // the mount point
	SizeBytes  int64  `json:"sizeBytes"`  // without the blocks that are reserved for root
	FreeBytes  int64  `json:"freeBytes"`  // for users other than root
	Inodes     int64  `json:"inodes"`     // 0 if the file system has no limit
	FreeInodes int64  `json:"freeInodes"` // each file takes one

	Low bool `json:"low,omitempty"` // 90% of the bytes or inodes are in use

	Pools     []string   `json:"pools,omitempty"`     // the storage pools on it; "" is the data directory
	Volume    VolumeKind `json:"volume,omitempty"`    // set if it is a volume of one instance
	Instances []string   `json:"instances,omitempty"` // those that have data, WAL or a tablespace on it
	Uses      []DiskUse  `json:"uses,omitempty"`      // largest first; empty until the files have been counted
}

// DiskUse is what the files of one kind take of a disk.
type DiskUse struct {
	Kind     UseKind `json:"kind"`
	Instance string  `json:"instance,omitempty"` // to which the files belong
	Name     string  `json:"name,omitempty"`     // of the slot, or of the directory that was set aside
	Bytes    int64   `json:"bytes"`
	Files    int64   `json:"files"`
}

// UseKind says why files are on a disk.
type UseKind string

// Values of UseKind.
const (
	UseData          UseKind = "data"
	UseWAL           UseKind = "wal"
	UseUnarchivedWAL UseKind = "unarchived-wal"
	UseStandbyWAL    UseKind = "standby-wal"
	UseSlotWAL       UseKind = "slot-wal"
	UseTemporary     UseKind = "temporary"
	UseLogs          UseKind = "logs"
	UseSetAside      UseKind = "set-aside"
	UseJobs          UseKind = "jobs"
	UseClones        UseKind = "clones"
	UseReserve       UseKind = "reserve"
	UseState         UseKind = "state"
	UseVolumes       UseKind = "volumes"
	UseOtherClusters UseKind = "other-clusters"
	UseForeign       UseKind = "foreign"
)

var useLabels = map[UseKind]string{
	UseData:          "data",
	UseWAL:           "WAL since recent checkpoints",
	UseUnarchivedWAL: "WAL that is not archived",
	UseStandbyWAL:    "WAL kept for other instances",
	UseSlotWAL:       "WAL kept for a slot",
	UseTemporary:     "temporary files",
	UseLogs:          "logs",
	UseSetAside:      "set-aside directories",
	UseJobs:          "drills and other jobs",
	UseClones:        "thin clones",
	UseReserve:       "pgctl's reserve",
	UseState:         "pgctl's state and history",
	UseVolumes:       "volumes",
	UseOtherClusters: "other clusters",
	UseForeign:       "files that are not pgctl's",
}

// BytePercent returns the share of the bytes that is in use, rounded up as by df.
func (d DiskUsage) BytePercent() int { return PercentUsed(d.SizeBytes-d.FreeBytes, d.SizeBytes) }

// InodePercent is like BytePercent, for inodes.
func (d DiskUsage) InodePercent() int { return PercentUsed(d.Inodes-d.FreeInodes, d.Inodes) }

// Percent returns the larger of BytePercent and InodePercent.
func (d DiskUsage) Percent() int { return max(d.BytePercent(), d.InodePercent()) }

// PercentUsed returns used as a percentage of total, rounded up as by df, or 0 if there is no total. It can exceed 100.
// Every threshold for a disk or volume is compared with this figure, so that it agrees with what is shown.
func PercentUsed(used, total int64) int {
	if total <= 0 {
		return 0
	}
	return int(math.Ceil(100 * float64(used) / float64(total)))
}

// LacksInodes reports whether the disk is low, and shorter of inodes than of bytes.
func (d DiskUsage) LacksInodes() bool { return d.Low && d.InodePercent() > d.BytePercent() }

// Describe returns text such as "97% of 8128 MiB, 1% of inodes".
func (d DiskUsage) Describe() string {
	text := fmt.Sprintf("%d%% of %s", d.BytePercent(), FormatBytes(d.SizeBytes))
	if d.Inodes > 0 {
		text += fmt.Sprintf(", %d%% of inodes", d.InodePercent())
	}
	return text
}

// DescribeUses lists the largest uses, such as "data 7000 MiB, logs 20 MiB". It counts files if the disk lacks inodes.
func (d DiskUsage) DescribeUses(limit int) string {
	if len(d.Uses) == 0 {
		return "its files have not been counted yet"
	}

	var parts []string
	for _, u := range d.Uses[:min(limit, len(d.Uses))] {
		amount := FormatBytes(u.Bytes)
		if d.LacksInodes() {
			amount = fmt.Sprintf("%d inodes", u.Files)
		}
		parts = append(parts, useLabels[u.Kind]+" "+amount)
	}
	return strings.Join(parts, ", ")
}

// IsWorthFreeing reports whether a use takes a twentieth of the disk, or else at least a hundredth and as much as is
// free. It is false if the disk lacks inodes.
func (d DiskUsage) IsWorthFreeing(u DiskUse) bool {
	return !d.LacksInodes() && u.Bytes >= min(d.SizeBytes/20, max(d.SizeBytes/100, d.FreeBytes))
}

// SortUses puts the uses first that take the most bytes, or the most inodes if the disk lacks those.
func (d DiskUsage) SortUses() {
	slices.SortStableFunc(d.Uses, func(a, b DiskUse) int {
		if d.LacksInodes() {
			return cmp.Compare(b.Files, a.Files)
		}
		return cmp.Compare(b.Bytes, a.Bytes)
	})
}

// Totals returns d with one use of each kind, and without the names of instances, slots and directories.
func (d DiskUsage) Totals() DiskUsage {
	return d.regroup(func(u DiskUse) (UseKind, string) { return u.Kind, "" })
}

// SeenBy returns d as the team of an instance may see it: the files of all other instances are one use without names.
func (d DiskUsage) SeenBy(instance string) DiskUsage {
	return d.regroup(func(u DiskUse) (UseKind, string) {
		switch {
		case u.Instance == instance && u.Kind == UseClones:
			return UseData, ""
		case u.Instance == instance:
			return u.Kind, u.Name
		case u.Instance == "" || u.Kind == UseClones:
			return u.Kind, ""
		}
		return UseOtherClusters, ""
	})
}

// regroup adds up the uses to which classify gives the same kind. A sum has the name of its largest part.
func (d DiskUsage) regroup(classify func(DiskUse) (kind UseKind, name string)) DiskUsage {
	var sums []DiskUse
	for _, u := range d.Uses {
		kind, name := classify(u)
		at := slices.IndexFunc(sums, func(sum DiskUse) bool { return sum.Kind == kind })
		if at < 0 {
			at = len(sums)
			sums = append(sums, DiskUse{Kind: kind, Name: name})
		}
		sums[at].Bytes += u.Bytes
		sums[at].Files += u.Files
	}

	d.Instances = nil
	d.Uses = sums
	d.SortUses()
	return d
}
