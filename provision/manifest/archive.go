package manifest

import (
	"github.com/pgctl/pgctl/model"
)

// archiveSection covers WAL archiving.
var archiveSection = section{
	fields: []field{
		{path: "spec.pgctl.archive", treatment: object},
		{path: "spec.pgctl.archive.directory", treatment: used, read: (*reader).archiveDir},
	},
	encode: encodeArchive,
	diff:   diffArchive,
}

func (r *reader) archiveDir(p *element) {
	if s, ok := r.text(p); ok && r.matches(p, s, dirNames) {
		r.cluster.Spec.Archive.Dir = s
	}
}

func encodeArchive(e *encoder, c *model.Cluster) {
	e.setOptional("spec.pgctl.archive.directory", c.Spec.Archive.Dir)
}

func diffArchive(d *differ, old, new *model.Cluster) {
	from, to := old.Spec.Archive.Dir, new.Spec.Archive.Dir
	effect, reason := EffectRestart, "changing archive_mode requires a restart"
	if old.Spec.ArchivesWAL() && new.Spec.ArchivesWAL() {
		effect, reason = EffectReload, "WAL archiving continues in the new directory; take a new base backup"
	}
	d.value("spec.pgctl.archive.directory", from, to, effect, reason)
}
