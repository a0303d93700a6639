package model

import (
	"cmp"
	"fmt"
	"math"
	"strconv"
)

// maxCPUQuota keeps a quota in millicores far from an overflow.
const maxCPUQuota = 1e9

// ReservedCPU returns the millicores that each instance reserves. As in Kubernetes, a limit stands in for a missing
// request.
func (r Resources) ReservedCPU() int64 { return cmp.Or(r.CPURequest, r.CPULimit) }

// ReservedMemory is like ReservedCPU, in bytes.
func (r Resources) ReservedMemory() int64 { return cmp.Or(r.MemoryRequest, r.MemoryLimit) }

// HasQuotas reports whether l limits CPUs or memory.
func (l TeamLimits) HasQuotas() bool { return l.CPU != nil || l.Memory != "" }

func (l TeamLimits) validateQuotas() error {
	if _, ok := ParseSize(l.Memory); l.Memory != "" && !ok {
		return fmt.Errorf("memory %.40q is not a size such as 64Gi", l.Memory)
	}
	if l.CPU != nil && (*l.CPU < 0 || *l.CPU > maxCPUQuota) {
		return fmt.Errorf("cpu %g is not a number of CPUs such as 8 or 0.5", *l.CPU)
	}
	return nil
}

// CPUQuota returns l.CPU in millicores, or nil if there is no limit.
func (l TeamLimits) CPUQuota() *int64 {
	if l.CPU == nil {
		return nil
	}
	return new(int64(math.Round(*l.CPU * 1000)))
}

// MemoryQuota returns l.Memory in bytes, or nil if there is no limit.
func (l TeamLimits) MemoryQuota() *int64 {
	if l.Memory == "" {
		return nil
	}
	return new(SizeBytes(l.Memory))
}

// FormatCPU returns millicores as a number of CPUs.
func FormatCPU(millicores int64) string {
	return strconv.FormatFloat(float64(millicores)/1000, 'f', -1, 64)
}

// CheckQuotas is like Check for CPUs and memory. An instance that reserves none of a limited resource would escape the
// limit, so there must not be more of those than before.
func (l TeamLimits) CheckQuotas(c *Cluster, before, after Usage) error {
	for _, q := range []struct {
		what, field   string
		limit         *int64
		reserved      int64 // by each instance of c
		before, after int64
		format        func(int64) string
	}{
		{"CPUs", "cpu", l.CPUQuota(), c.Spec.Resources.ReservedCPU(), before.CPU, after.CPU, FormatCPU},
		{"memory", "memory", l.MemoryQuota(), c.Spec.Resources.ReservedMemory(), before.Memory, after.Memory, FormatBytes},
	} {
		field := "spec.resources.requests." + q.field
		switch {
		case q.limit == nil:
		case q.reserved == 0 && (after.Instances > before.Instances || q.after < q.before):
			return Errorf(CodeRefused, "is required, because team %s has a limit on %s", c.Team, q.what).At(field)
		case q.after > max(q.before, *q.limit):
			return Errorf(CodeRefused, "the instances of team %s would reserve %s in all, but its limit on %s is %s",
				c.Team, q.format(q.after), q.what, q.format(*q.limit)).At(field).WithHint(limitHint)
		}
	}
	return nil
}
