package manifest

import (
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
	if _, ok := model.ParseSize(s); !ok {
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

func encodeVolume(e *encoder, c *model.Cluster) {
	e.setOptional("spec.volume.size", c.Spec.VolumeSize)
	e.setOptional("spec.volume.storageClass", c.Spec.Pool)
}

func diffVolume(d *differ, old, new *model.Cluster) {
	effect, reason := EffectNone, "recorded only; "+noDisk
	from, _ := model.ParseSize(old.Spec.VolumeSize)
	if to, ok := model.ParseSize(new.Spec.VolumeSize); ok && to < from {
		effect, reason = EffectRefused, "a volume can only grow"
	}
	d.value("spec.volume.size", old.Spec.VolumeSize, new.Spec.VolumeSize, effect, reason)
	d.value("spec.volume.storageClass", old.Spec.Pool, new.Spec.Pool, EffectNone, "applies to new instances only")
}
