package manifest

import (
	"errors"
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
		bindAs("spec.resources.requests.cpu", func(s *spec) *int64 { return &s.Resources.CPURequest },
			(*reader).cpu, formatCPU, scalar("CPUs reserved for an instance, and its weight, such as 2 or 500m")).
			causes(EffectReload, immediately),
		bindAs("spec.resources.requests.memory", func(s *spec) *int64 { return &s.Resources.MemoryRequest },
			memory(1), formatMemory, scalar("Memory reserved for an instance on its host, such as 4Gi")).
			causes(EffectNone, "reserved on the host of each instance"),
		{path: "spec.resources.requests.hugepages-2Mi", treatment: ignored, note: ownHugePages},
		{path: "spec.resources.requests.hugepages-1Gi", treatment: ignored, note: ownHugePages},
		{path: "spec.resources.limits", treatment: object},
		bindAs("spec.resources.limits.cpu", func(s *spec) *int64 { return &s.Resources.CPULimit },
			(*reader).cpu, formatCPU, scalar("CPU limit of an instance, such as 2 or 500m")).causes(EffectReload, immediately),
		bindAs("spec.resources.limits.memory", func(s *spec) *int64 { return &s.Resources.MemoryLimit },
			memory(minMemory), formatMemory,
			scalar("Memory limit of an instance, with its page cache; at least 128Mi")),
		{path: "spec.resources.limits.hugepages-2Mi", treatment: ignored, note: ownHugePages},
		{path: "spec.resources.limits.hugepages-1Gi", treatment: ignored, note: ownHugePages},
	},
	diff: diffResources,
}

const (
	minMemory   = 128 << 20 // bytes; PostgreSQL does not start with less
	maxMilliCPU = 1 << 20   // about a thousand CPUs
)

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

// memory reads a Kubernetes quantity of at least the given number of bytes.
func memory(least float64) readFunc[int64] {
	return func(r *reader, p *element, into *int64) {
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
}

// CheckMemory validates the memory of an instance, such as 4Gi, that does not come from a manifest. It rejects less
// than 128Mi, with an error that has no model.Code.
func CheckMemory(quantity string) error {
	if n, ok := model.ParseSize(quantity); !ok || n < minMemory || n >= 1<<62 {
		return errors.New("must be a size of at least 128Mi, such as 4Gi")
	}
	return nil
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

const immediately = "applies immediately, without a restart"

func diffResources(d *differ, old, new *model.Cluster) {
	from := old.Spec.Resources
	to := new.Spec.Resources
	reason := immediately
	effect := EffectReload
	if to.MemoryLimit > 0 && (from.MemoryLimit == 0 || to.MemoryLimit < from.MemoryLimit) {
		reason = "applies immediately; an instance that exceeds the limit is killed"
		effect = EffectLimit
		if old.Spec.Parameters["shared_buffers"] != new.Spec.Parameters["shared_buffers"] {
			reason = "applies with the restart that changes shared_buffers; an instance that exceeds the limit is killed"
		}
	}
	d.value("spec.resources.limits.memory", formatMemory(from.MemoryLimit), formatMemory(to.MemoryLimit), effect, reason)
}
