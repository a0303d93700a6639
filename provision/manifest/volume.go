package manifest

import (
	"regexp"
	"strconv"
	"strings"

	"github.com/pgctl/pgctl/node/model"
)

// volumeSection covers the volume size and storage pool.
var volumeSection = section{
	fields: []field{
		{path: "spec.volume", treatment: object},
		{path: "spec.volume.size", treatment: used, read: (*reader).volumeSize},
		{path: "spec.volume.storageClass", treatment: used, read: (*reader).storageClass},
		{path: "spec.volume.selector", treatment: ignored, note: noDisk},
		{path: "spec.volume.type", treatment: ignored, note: noDisk},
		{path: "spec.volume.iops", treatment: ignored, note: noDisk},
		{path: "spec.volume.throughput", treatment: ignored, note: noDisk},
		{path: "spec.volume.subPath", treatment: ignored, note: noDisk},
		{path: "spec.volume.isSubPathExpr", treatment: ignored, note: noDisk},
	},
	encode: encodeVolume,
	diff:   diffVolume,
}

func (r *reader) volumeSize(p *element) {
	s, ok := r.scalar(p)
	if !ok {
		return
	}
	if _, ok := parseSize(s); !ok {
		r.problem(p, model.Errorf(model.CodeInvalid, "%q is not a size", truncate(s)).
			WithHint("use a value such as 10Gi or 500M"))
		return
	}
	r.cluster.Spec.VolumeSize = s
}

func (r *reader) storageClass(p *element) {
	s, ok := r.scalar(p)
	if ok && !model.PoolPattern.MatchString(s) {
		r.problem(p, model.Errorf(model.CodeInvalid, "%q is not a valid storage pool name", truncate(s)).
			WithHint("use 1 to 63 lower-case letters, digits, dots and dashes"))
		return
	}
	r.cluster.Spec.Pool = s
}

var sizePattern = regexp.MustCompile(`^([0-9]{1,15}(?:\.[0-9]{1,9})?)([EPTGMKk]i?)?$`)

// parseSize converts a positive Kubernetes quantity (10Gi, 1.5T, 500M) to bytes.
func parseSize(s string) (float64, bool) {
	m := sizePattern.FindStringSubmatch(s)
	if m == nil {
		return 0, false
	}
	size, err := strconv.ParseFloat(m[1], 64)
	if m[2] != "" {
		base := 1000.0
		if strings.HasSuffix(m[2], "i") {
			base = 1024
		}
		for range 1 + strings.Index("KMGTPE", strings.ToUpper(m[2][:1])) {
			size *= base
		}
	}
	return size, err == nil && size > 0
}

func encodeVolume(e *encoder, c *model.Cluster) {
	e.setOptional("spec.volume.size", c.Spec.VolumeSize)
	e.setOptional("spec.volume.storageClass", c.Spec.Pool)
}

func diffVolume(d *differ, old, new *model.Cluster) {
	effect, reason := EffectNone, "recorded only; "+noDisk
	from, _ := parseSize(old.Spec.VolumeSize)
	if to, ok := parseSize(new.Spec.VolumeSize); ok && to < from {
		effect, reason = EffectRefused, "a volume can only grow"
	}
	d.value("spec.volume.size", old.Spec.VolumeSize, new.Spec.VolumeSize, effect, reason)
	d.value("spec.volume.storageClass", old.Spec.Pool, new.Spec.Pool, EffectNone, "applies to new instances only")
}
