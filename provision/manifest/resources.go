package manifest

import (
	"math"
	"strconv"
	"strings"

	"github.com/pgctl/pgctl/model"
)

// resourcesSection covers the CPU and memory of each instance.
var resourcesSection = section{
	fields: []field{
		{path: "spec.resources", treatment: object},
		{path: "spec.resources.requests", treatment: object},
		{path: "spec.resources.requests.cpu", treatment: used, read: (*reader).cpuRequest},
		{path: "spec.resources.requests.memory", treatment: used, read: (*reader).memoryRequest},
		{path: "spec.resources.requests.hugepages-2Mi", treatment: ignored, note: ownHugePages},
		{path: "spec.resources.requests.hugepages-1Gi", treatment: ignored, note: ownHugePages},
		{path: "spec.resources.limits", treatment: object},
		{path: "spec.resources.limits.cpu", treatment: used, read: (*reader).cpuLimit},
		{path: "spec.resources.limits.memory", treatment: used, read: (*reader).memoryLimit},
		{path: "spec.resources.limits.hugepages-2Mi", treatment: ignored, note: ownHugePages},
		{path: "spec.resources.limits.hugepages-1Gi", treatment: ignored, note: ownHugePages},
	},
	encode: encodeResources,
	diff:   diffResources,
}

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
		r.problem(p, model.Errorf(model.CodeInvalid, "%q is not a valid CPU quantity", truncate(s)).
			WithHint("use a value such as 2 or 500m"))
		return
	}
	*into = int64(math.Round(n))
}

func (r *reader) memoryRequest(p *element) { r.memory(p, 1, &r.cluster.Spec.Resources.MemoryRequest) }

func (r *reader) memoryLimit(p *element) {
	r.memory(p, minMemory, &r.cluster.Spec.Resources.MemoryLimit)
}

// memory reads a Kubernetes quantity of at least the given number of bytes.
func (r *reader) memory(p *element, least float64, into *int64) {
	s, ok := r.scalar(p)
	if !ok {
		return
	}
	switch n, ok := model.ParseSize(s); {
	case !ok || n >= 1<<62:
		r.problem(p, model.Errorf(model.CodeInvalid, "%q is not a size", truncate(s)).
			WithHint("use a value such as 4Gi or 500M"))
	case n < least:
		r.problem(p, model.Errorf(model.CodeInvalid, "%s is too little memory for PostgreSQL", s).
			WithHint("use at least 128Mi, and more than shared_buffers"))
	default:
		*into = int64(n)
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

func encodeResources(e *encoder, c *model.Cluster) {
	r := c.Spec.Resources
	e.setOptional("spec.resources.requests.cpu", formatCPU(r.CPURequest))
	e.setOptional("spec.resources.requests.memory", formatMemory(r.MemoryRequest))
	e.setOptional("spec.resources.limits.cpu", formatCPU(r.CPULimit))
	e.setOptional("spec.resources.limits.memory", formatMemory(r.MemoryLimit))
}

func diffResources(d *differ, old, new *model.Cluster) {
	from, to := old.Spec.Resources, new.Spec.Resources
	const path, immediate = "spec.resources.", "applies immediately, without a restart"
	d.value(path+"requests.cpu", formatCPU(from.CPURequest), formatCPU(to.CPURequest), EffectReload, immediate)
	d.value(path+"requests.memory", formatMemory(from.MemoryRequest), formatMemory(to.MemoryRequest), EffectNone,
		"reserved on the host of each instance")
	d.value(path+"limits.cpu", formatCPU(from.CPULimit), formatCPU(to.CPULimit), EffectReload, immediate)
	reason, effect := immediate, EffectReload
	if to.MemoryLimit > 0 && (from.MemoryLimit == 0 || to.MemoryLimit < from.MemoryLimit) {
		reason, effect = "applies immediately; an instance that exceeds the limit is killed", EffectLimit
		if old.Spec.Parameters["shared_buffers"] != new.Spec.Parameters["shared_buffers"] {
			reason = "applies with the restart that changes shared_buffers; an instance that exceeds the limit is killed"
		}
	}
	d.value(path+"limits.memory", formatMemory(from.MemoryLimit), formatMemory(to.MemoryLimit), effect, reason)
}
