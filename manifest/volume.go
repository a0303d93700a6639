package manifest

import (
	"errors"
	"path"

	"github.com/pgctl/pgctl/model"
)

const (
	autoGrowPath    = "spec.pgctl.volume.autoGrow"
	walPath         = "spec.pgctl.volume.wal"
	walAutoGrowPath = walPath + ".autoGrow"

	onlyNewInstances = "applies to new instances only"
	maximumText      = "Size up to which the volume grows automatically; required"
	thresholdText    = "Percent in use at which it grows, 1 to 95; default 80"
)

// volumeSection covers the size, storage pool and automatic growth of the data and WAL volumes.
var volumeSection = section{
	fields: []field{
		{path: "spec.volume", treatment: object},
		bind("spec.volume.size", func(s *spec) *string { return &s.VolumeSize },
			(*reader).size, scalar("Size of each instance's volume, such as 10Gi; can only grow")),
		bind("spec.volume.storageClass", func(s *spec) *string { return &s.Pool },
			(*reader).pool, scalar("Storage pool of new instances")).causes(EffectNone, onlyNewInstances),
		{path: "spec.volume.selector", treatment: ignored, note: noDisk},
		{path: "spec.volume.type", treatment: ignored, note: noDisk},
		{path: "spec.volume.iops", treatment: ignored, note: noDisk},
		{path: "spec.volume.throughput", treatment: ignored, note: noDisk},
		{path: "spec.volume.subPath", treatment: ignored, note: noDisk},
		{path: "spec.volume.isSubPathExpr", treatment: ignored, note: noDisk},
		use("spec.additionalVolumes", (*reader).additionalVolumes,
			listOf(mapOf(&JSONSchema{}, ""), "Only those that hold no data; they have no effect")),
	},
	diff: func(d *differ, old, new *model.Cluster) { d.volumeSize(model.DataVolume, old, new) },
}

// volumeExtensionSection covers what pgctl adds to the operator's spec.volume.
var volumeExtensionSection = section{
	fields: []field{
		{path: "spec.pgctl.volume", treatment: object},
		{path: autoGrowPath, treatment: object},
		bind(autoGrowPath+".maximum", func(s *spec) *string { return &s.AutoGrow.Maximum },
			(*reader).size, scalar(maximumText)).causes(EffectNone, ""),
		bind(autoGrowPath+".threshold", func(s *spec) *int { return &s.AutoGrow.Threshold },
			between(1, 95), integer(thresholdText)).causes(EffectNone, ""),
		{path: walPath, treatment: object},
		bind(walPath+".size", func(s *spec) *string { return &s.WALVolume.Size },
			(*reader).size, scalar("Size of each instance's WAL volume; can only grow")),
		bind(walPath+".storageClass", func(s *spec) *string { return &s.WALVolume.Pool },
			(*reader).pool, scalar("Storage pool for the WAL of new instances")).causes(EffectNone, onlyNewInstances),
		{path: walAutoGrowPath, treatment: object},
		bind(walAutoGrowPath+".maximum", func(s *spec) *string { return &s.WALVolume.AutoGrow.Maximum },
			(*reader).size, scalar(maximumText)).causes(EffectNone, ""),
		bind(walAutoGrowPath+".threshold", func(s *spec) *int { return &s.WALVolume.AutoGrow.Threshold },
			between(1, 95), integer(thresholdText)).causes(EffectNone, ""),
		bind(model.WALDirectoryField, func(s *spec) *string { return &s.WALDirectory }, checked(checkWALDirectory),
			text("Directory on each host for the WAL of new instances, unless there is a WAL volume; only for admins")).
			causes(EffectNone, onlyNewInstances),
	},
	check: checkVolumeExtension,
	diff:  func(d *differ, old, new *model.Cluster) { d.volumeSize(model.WALVolume, old, new) },
}

func (r *reader) size(p *element, into *string) {
	s, ok := r.scalar(p)
	if !ok {
		return
	}
	if _, ok := model.ParseSize(s); !ok {
		r.problem(p, model.Errorf(model.CodeInvalid, "%q is not a size", truncate(s)).
			WithHint("use a value such as 10Gi or 500M"))
	}
	*into = s
}

func (r *reader) pool(p *element, into *string) {
	s, ok := r.scalar(p)
	if ok && !model.PoolPattern.MatchString(s) {
		r.problem(p, model.Errorf(model.CodeInvalid, "%q is not a valid storage pool name", truncate(s)).
			WithHint("use 1 to 63 lower-case letters, digits, dots and dashes"))
	}
	*into = s
}

func checkWALDirectory(dir string) error {
	if dir != path.Clean(dir) || !plainDirPattern.MatchString(dir) {
		return errors.New("must be an absolute path of at most 90 letters, digits and _./@+-, without a trailing slash")
	}
	return nil
}

func checkVolumeExtension(r *reader) {
	spec := &r.cluster.Spec
	require := func(field, value, by string) {
		if value == "" {
			r.invalid(r.at(field), "is required by %s", by)
		}
	}

	if spec.WALVolume != (model.Volume{}) {
		require(walPath+".size", spec.WALVolume.Size, walPath)
		require(walPath+".storageClass", spec.WALVolume.Pool, walPath)
	}
	if spec.AutoGrow.Maximum != "" {
		require("spec.volume.size", spec.VolumeSize, autoGrowPath)
	}

	for n, section := range []string{autoGrowPath, walAutoGrowPath} {
		v := spec.Volume(model.VolumeKinds[n])
		if v.AutoGrow.Threshold != 0 {
			require(section+".maximum", v.AutoGrow.Maximum, section)
		}
		if maximum := model.SizeBytes(v.AutoGrow.Maximum); maximum > 0 && maximum < model.SizeBytes(v.Size) {
			r.invalid(r.at(section+".maximum"), "must be at least the size, %s", v.Size)
		}
	}
}

// volumesWithoutData lists the types of Kubernetes volumes that hold nothing that must last.
var volumesWithoutData = map[string]bool{
	"emptyDir": true, "configMap": true, "secret": true, "projected": true, "downwardAPI": true,
}

// additionalVolumes warns of volumes that hold no data, and refuses all others.
func (r *reader) additionalVolumes(p *element) {
	volumes := r.list(p)
	harmless := 0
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

func (d *differ) volumeSize(kind model.VolumeKind, old, new *model.Cluster) {
	from := old.Spec.Volume(kind)
	to := new.Spec.Volume(kind)
	size := model.SizeBytes(to.Size)
	grown := old.Status.Volumes.Grown[kind]

	effect := EffectNone
	reason := "volumes grow online; a plain directory is only watched"
	switch {
	case to.Size == "":
		reason = "existing volumes keep their size"
	case size < model.SizeBytes(from.Size):
		effect = EffectRefused
		reason = "a volume can only grow"
	case size <= grown:
		reason = "the volumes have already grown to " + model.FormatBytes(grown)
	}
	d.value(kind.Field()+".size", from.Size, to.Size, effect, reason)
}
