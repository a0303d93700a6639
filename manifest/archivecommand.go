package manifest

import (
	"strings"

	"github.com/pgctl/pgctl/internal/redact"
	"github.com/pgctl/pgctl/model"
)

// maxArchiveCommand leaves room for pgctl's part of archive_command, which PostgreSQL 15 cuts off at 1023 bytes.
const maxArchiveCommand = 500

// archiveCommandSection covers the team's own archive command.
var archiveCommandSection = section{
	fields: []field{
		bind(model.ArchiveCommandField, func(s *spec) *string { return &s.ArchiveCommand }, (*reader).archiveCommand,
			text("Shell command that also gets every WAL file, as in archive_command; only an admin may change it")),
	},
	diff: diffArchiveCommand,
}

func (r *reader) archiveCommand(p *element, into *string) {
	*into, _ = r.text(p)
	switch command := *into; {
	case len(command) > maxArchiveCommand:
		r.invalid(p, "is longer than %d bytes; put it into a script", maxArchiveCommand)
	case command != "" && !strings.Contains(command, "%p") && !strings.Contains(command, "%f"):
		r.invalid(p, "must name the WAL file with %%p or %%f")
	case strings.Contains(command, "! -f ") && !strings.Contains(command, "cmp "):
		r.warn(p, "seems to fail for a file that is already archived, but a new primary archives some files again")
	}
}

func diffArchiveCommand(d *differ, old, new *model.Cluster) {
	if old.Spec.ArchiveCommand == new.Spec.ArchiveCommand {
		return
	}

	change := Change{
		Path:   model.ArchiveCommandField,
		Old:    redact.Command(old.Spec.ArchiveCommand),
		New:    redact.Command(new.Spec.ArchiveCommand),
		Effect: EffectReload,
	}
	if old.Spec.ArchiveMode() != new.Spec.ArchiveMode() {
		change.Effect = EffectRestart
		change.Reason = "changing archive_mode requires a restart"
	}
	d.changes = append(d.changes, change)
}
