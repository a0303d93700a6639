package manifest

import (
	"github.com/pgctl/pgctl/model"
)

// archiveSection covers WAL archiving.
var archiveSection = section{
	fields: []field{
		{path: "spec.pgctl.archive", treatment: object},
		bind("spec.pgctl.archive.directory", func(s *spec) *string { return &s.Archive.Dir },
			dirNames.read, text("Directory for archived WAL, shared by all hosts")),
	},
	diff: diffArchive,
}

func diffArchive(d *differ, old, new *model.Cluster) {
	from := old.Spec.Archive.Dir
	to := new.Spec.Archive.Dir
	effect := EffectRestart
	reason := "changing archive_mode requires a restart"
	if old.Spec.ArchivesWAL() && new.Spec.ArchivesWAL() {
		effect = EffectReload
		reason = "WAL archiving continues in the new directory; take a new base backup"
	}
	d.value("spec.pgctl.archive.directory", from, to, effect, reason)
}
