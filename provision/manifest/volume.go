package manifest

import (
	"strconv"

	"github.com/pgctl/pgctl/model"
)

const (
	autoGrowPath    = "spec.pgctl.volume.autoGrow"
	walPath         = "spec.pgctl.volume.wal"
	walAutoGrowPath = walPath + ".autoGrow"
)

// volumeSection covers the size, storage pool and automatic growth of the data and WAL volumes.
var volumeSection = section{
	fields: []field{
		{path: "spec.volume", treatment: object},
		sizeField("spec.volume.size", func(s *model.ClusterSpec) *string { return &s.VolumeSize }),
		poolField("spec.volume.storageClass", func(s *model.ClusterSpec) *string { return &s.Pool }),
		{path: "spec.volume.selector", treatment: ignored, note: noDisk},
		{path: "spec.volume.type", treatment: ignored, note: noDisk},
		{path: "spec.volume.iops", treatment: ignored, note: noDisk},
		{path: "spec.volume.throughput", treatment: ignored, note: noDisk},
		{path: "spec.volume.subPath", treatment: ignored, note: noDisk},
		{path: "spec.volume.isSubPathExpr", treatment: ignored, note: noDisk},
		{path: "spec.additionalVolumes", treatment: used, read: (*reader).additionalVolumes},
	},
	encode: encodeVolume,
	diff:   diffVolume,
}

// volumeExtensionSection covers what pgctl adds to the operator's spec.volume.
var volumeExtensionSection = section{
	fields: []field{
		{path: "spec.pgctl.volume", treatment: object},
		{path: autoGrowPath, treatment: object},
		sizeField(autoGrowPath+".maximum", func(s *model.ClusterSpec) *string { return &s.AutoGrow.Maximum }),
		thresholdField(autoGrowPath+".threshold", func(s *model.ClusterSpec) *int { return &s.AutoGrow.Threshold }),
		{path: walPath, treatment: object},
		sizeField(walPath+".size", func(s *model.ClusterSpec) *string { return &s.WALVolume.Size }),
		poolField(walPath+".storageClass", func(s *model.ClusterSpec) *string { return &s.WALVolume.Pool }),
		{path: walAutoGrowPath, treatment: object},
		sizeField(walAutoGrowPath+".maximum", func(s *model.ClusterSpec) *string { return &s.WALVolume.AutoGrow.Maximum }),
		thresholdField(walAutoGrowPath+".threshold",
			func(s *model.ClusterSpec) *int { return &s.WALVolume.AutoGrow.Threshold }),
	},
	check:  checkVolumeExtension,
	encode: encodeVolumeExtension,
	diff:   diffVolumeExtension,
}

func sizeField(path string, target func(*model.ClusterSpec) *string) field {
	return field{path: path, treatment: used, read: func(r *reader, p *element) {
		s, ok := r.scalar(p)
		if !ok {
			return
		}
		if _, ok := model.ParseSize(s); !ok {
			r.problem(p, model.Errorf(model.CodeInvalid, "%q is not a size", truncate(s)).
				WithHint("use a value such as 10Gi or 500M"))
		}
		*target(&r.cluster.Spec) = s
	}}
}

func poolField(path string, target func(*model.ClusterSpec) *string) field {
	return field{path: path, treatment: used, read: func(r *reader, p *element) {
		s, ok := r.scalar(p)
		if ok && !model.PoolPattern.MatchString(s) {
			r.problem(p, model.Errorf(model.CodeInvalid, "%q is not a valid storage pool name", truncate(s)).
				WithHint("use 1 to 63 lower-case letters, digits, dots and dashes"))
		}
		*target(&r.cluster.Spec) = s
	}}
}

func thresholdField(path string, target func(*model.ClusterSpec) *int) field {
	return field{path: path, treatment: used, read: func(r *reader, p *element) {
		percent, _ := r.integer(p, 1, 95)
		*target(&r.cluster.Spec) = int(percent)
	}}
}

func checkVolumeExtension(r *reader) {
	spec := &r.cluster.Spec
	require := func(path, value, by string) {
		if value == "" {
			r.invalid(r.at(path), "is required by %s", by)
		}
	}
	if spec.WALVolume != (model.Volume{}) {
		require(walPath+".size", spec.WALVolume.Size, walPath)
		require(walPath+".storageClass", spec.WALVolume.Pool, walPath)
	}
	if spec.AutoGrow.Maximum != "" {
		require("spec.volume.size", spec.VolumeSize, autoGrowPath)
	}
	for n, path := range []string{autoGrowPath, walAutoGrowPath} {
		v := spec.Volume(model.VolumeKinds[n])
		if v.AutoGrow.Threshold != 0 {
			require(path+".maximum", v.AutoGrow.Maximum, path)
		}
		if maximum := model.SizeBytes(v.AutoGrow.Maximum); maximum > 0 && maximum < model.SizeBytes(v.Size) {
			r.invalid(r.at(path+".maximum"), "must be at least the size, %s", v.Size)
		}
	}
}

// volumesWithoutData lists the types of Kubernetes volumes that hold nothing that must last.
var volumesWithoutData = map[string]bool{
	"emptyDir": true, "configMap": true, "secret": true, "projected": true, "downwardAPI": true,
}

// additionalVolumes warns of volumes that hold no data, and refuses all others.
func (r *reader) additionalVolumes(p *element) {
	volumes, harmless := r.list(p), 0
	for _, volume := range volumes {
		for _, f := range r.mapping(volume) {
			if source := f.node.Content; f.name == "volumeSource" && len(source) == 2 && volumesWithoutData[source[0].Value] {
				harmless++
			}
		}
	}
	if harmless < len(volumes) {
		r.problem(p, model.Errorf(model.CodeRefused,
			"is not supported: the volumes would not be mounted, and their data would be misplaced or lost").
			WithHint("remove the field to continue; for WAL, use %s", walPath))
	} else if harmless > 0 {
		r.warn(p, "has no effect: these volumes hold no data and are not mounted")
	}
}

func encodeVolume(e *encoder, c *model.Cluster) {
	e.setOptional("spec.volume.size", c.Spec.VolumeSize)
	e.setOptional("spec.volume.storageClass", c.Spec.Pool)
}

func encodeVolumeExtension(e *encoder, c *model.Cluster) {
	e.setOptional(autoGrowPath+".maximum", c.Spec.AutoGrow.Maximum)
	e.setOptional(autoGrowPath+".threshold", c.Spec.AutoGrow.Threshold)
	wal := c.Spec.WALVolume
	e.setOptional(walPath+".size", wal.Size)
	e.setOptional(walPath+".storageClass", wal.Pool)
	e.setOptional(walAutoGrowPath+".maximum", wal.AutoGrow.Maximum)
	e.setOptional(walAutoGrowPath+".threshold", wal.AutoGrow.Threshold)
}

func diffVolume(d *differ, old, new *model.Cluster) { d.volume(model.DataVolume, old, new) }

func diffVolumeExtension(d *differ, old, new *model.Cluster) {
	d.autoGrow(autoGrowPath, old.Spec.AutoGrow, new.Spec.AutoGrow)
	d.volume(model.WALVolume, old, new)
	d.autoGrow(walAutoGrowPath, old.Spec.WALVolume.AutoGrow, new.Spec.WALVolume.AutoGrow)
}

func (d *differ) volume(kind model.VolumeKind, old, new *model.Cluster) {
	from, to := old.Spec.Volume(kind), new.Spec.Volume(kind)
	effect, reason := EffectNone, "volumes grow online; a plain directory is only watched"
	switch size, grown := model.SizeBytes(to.Size), old.Volumes.Grown[kind]; {
	case to.Size == "":
		reason = "existing volumes keep their size"
	case size < model.SizeBytes(from.Size):
		effect, reason = EffectRefused, "a volume can only grow"
	case size <= grown:
		reason = "the volumes have already grown to " + model.FormatBytes(grown)
	}
	d.value(kind.Field()+".size", from.Size, to.Size, effect, reason)
	d.value(kind.Field()+".storageClass", from.Pool, to.Pool, EffectNone, "applies to new instances only")
}

func (d *differ) autoGrow(path string, old, new model.AutoGrow) {
	threshold := func(g model.AutoGrow) string {
		if g.Threshold == 0 {
			return ""
		}
		return strconv.Itoa(g.Threshold)
	}
	d.value(path+".maximum", old.Maximum, new.Maximum, EffectNone, "")
	d.value(path+".threshold", threshold(old), threshold(new), EffectNone, "")
}

func volumeShapes() map[string]*JSONSchema {
	const maximum, threshold = "Size up to which the volume grows automatically", "Percent in use at which it grows"
	return map[string]*JSONSchema{
		"spec.volume.size":         scalar("Size of each instance's volume, such as 10Gi; can only grow"),
		"spec.volume.storageClass": scalar("Storage pool of new instances"),
		"spec.additionalVolumes":   listOf(mapOf(&JSONSchema{}, ""), "Only those that hold no data; they have no effect"),

		autoGrowPath + ".maximum":      scalar(maximum),
		autoGrowPath + ".threshold":    integer(threshold),
		walPath + ".size":              scalar("Size of each instance's WAL volume; can only grow"),
		walPath + ".storageClass":      scalar("Storage pool for the WAL of new instances"),
		walAutoGrowPath + ".maximum":   scalar(maximum),
		walAutoGrowPath + ".threshold": integer(threshold),
	}
}
