package manifest

import (
	"math"
	"strconv"
	"strings"

	"github.com/pgctl/pgctl/node/model"
)

const (
	minMemory   = 128 << 20 // bytes; PostgreSQL does not start with less
	maxMilliCPU = 1 << 20   // about a thousand CPUs
)

func (r *reader) cpuRequest(p *element) { r.cpu(p, &r.cluster.Spec.Resources.CPURequest) }
func (r *reader) cpuLimit(p *element)   { r.cpu(p, &r.cluster.Spec.Resources.CPULimit) }

// cpu reads a Kubernetes CPU quantity (2, 0.5 or 500m) as millicores.
func (r *reader) cpu(p *element, into *int64) {
	s, ok := r.scalar(p)
	if !ok {
		return
	}
	number, milli := strings.CutSuffix(s, "m")
	n, err := strconv.ParseFloat(number, 64)
	if !milli {
		n *= 1000
	}
	if err != nil || !(n >= 1 && n <= maxMilliCPU) {
		r.problem(p, model.Errorf(model.CodeInvalid, "%q is not a valid CPU quantity", truncate(s)).WithHint("use a value such as 2 or 500m"))
		return
	}
	*into = int64(math.Round(n))
}

func (r *reader) memoryLimit(p *element) {
	s, ok := r.scalar(p)
	if !ok {
		return
	}
	switch n, ok := parseSize(s); {
	case !ok || n >= 1<<62:
		r.problem(p, model.Errorf(model.CodeInvalid, "%q is not a size", truncate(s)).WithHint("use a value such as 4Gi or 500M"))
	case n < minMemory:
		r.problem(p, model.Errorf(model.CodeInvalid, "%s is too little memory for PostgreSQL", s).WithHint("use at least 128Mi, and more than shared_buffers"))
	default:
		r.cluster.Spec.Resources.MemoryLimit = int64(n)
	}
}

// formatCPU formats millicores as a Kubernetes quantity, and 0 as "".
func formatCPU(n int64) string {
	switch {
	case n == 0:
		return ""
	case n%1000 == 0:
		return strconv.FormatInt(n/1000, 10)
	}
	return strconv.FormatInt(n, 10) + "m"
}

// formatMemory formats bytes in the largest binary unit that divides them evenly, and 0 as "".
func formatMemory(n int64) string {
	if n == 0 {
		return ""
	}
	unit := 0
	for ; n%1024 == 0 && unit < 4; unit++ {
		n /= 1024
	}
	return strconv.FormatInt(n, 10) + []string{"", "Ki", "Mi", "Gi", "Ti"}[unit]
}

func (d *differ) resources(old, new model.Resources) {
	const path, immediate = "spec.resources.", "applies immediately, without a restart"
	d.value(path+"requests.cpu", formatCPU(old.CPURequest), formatCPU(new.CPURequest), EffectReload, immediate)
	d.value(path+"limits.cpu", formatCPU(old.CPULimit), formatCPU(new.CPULimit), EffectReload, immediate)
	reason, effect := immediate, EffectReload
	if new.MemoryLimit > 0 && (old.MemoryLimit == 0 || new.MemoryLimit < old.MemoryLimit) {
		reason, effect = "applies immediately; an instance that exceeds the limit is killed", EffectLimit
	}
	d.value(path+"limits.memory", formatMemory(old.MemoryLimit), formatMemory(new.MemoryLimit), effect, reason)
}

type encodedResources struct {
	Requests encodedAmounts `yaml:"requests,omitempty"`
	Limits   encodedAmounts `yaml:"limits,omitempty"`
}

type encodedAmounts struct {
	CPU    string `yaml:"cpu,omitempty"`
	Memory string `yaml:"memory,omitempty"`
}

func encodeResources(r model.Resources) encodedResources {
	return encodedResources{
		Requests: encodedAmounts{CPU: formatCPU(r.CPURequest)},
		Limits:   encodedAmounts{CPU: formatCPU(r.CPULimit), Memory: formatMemory(r.MemoryLimit)},
	}
}
