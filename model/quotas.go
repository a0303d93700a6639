package model

import (
	"cmp"
	"fmt"
	"math"
	"strconv"
	"strings"
)

// maxCPUQuota keeps a quota in millicores far from an overflow.
const maxCPUQuota = 1e9

// CPUs is a number of them. In JSON it may also be a string, as in a manifest: "0.5" or "500m".
type CPUs float64

// UnmarshalJSON implements json.Unmarshaler. It fails unless data is such a quantity, and not negative.
func (c *CPUs) UnmarshalJSON(data []byte) error {
	text, isMilli := strings.CutSuffix(strings.Trim(string(data), `"`), "m")
	n, err := strconv.ParseFloat(text, 64)
	if isMilli {
		n /= 1000
	}
	if isInRange := n >= 0 && n <= maxCPUQuota; err != nil || !isInRange {
		return fmt.Errorf("cpu %.40s is not a number of CPUs such as 8, 0.5 or 500m", data)
	}
	*c = CPUs(n)
	return nil
}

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
	return nil
}

// CPUQuota returns l.CPU in millicores, or nil if there is no limit.
func (l TeamLimits) CPUQuota() *int64 {
	if l.CPU == nil {
		return nil
	}
	return new(int64(math.Round(float64(*l.CPU) * 1000)))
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
			return Errorf(CodeRefused, "the instances of team %s would reserve more %s than its limit: %s instead of %s",
				c.Team, q.what, q.format(q.after), q.format(*q.limit)).At(field).WithHint(limitHint)
		}
	}
	return nil
}
