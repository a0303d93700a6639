package preflight

import (
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/pgctl/pgctl/internal/lazyregexp"
	"github.com/pgctl/pgctl/internal/redact"
	"github.com/pgctl/pgctl/postgres/config"
)

var (
	// parentPath matches the beginning of a path that leaves the working directory, with the character before it.
	parentPath = lazyregexp.New(`(^|[\s'"=<>])\.\./`)
	// plainPath matches what needs no quotes in a shell, and has no placeholder of archive_command.
	plainPath = lazyregexp.New(`^[\w./@+-]+$`)
)

func (j *judgement) deriveArchive() {
	primary := j.primary()
	if j.common("archive_mode") == "off" {
		return
	}
	if j.common("archive_library") != "" {
		j.cannotKeep("pgctl cannot run an archive_library; use archive_command")
		return
	}

	switch command := j.common("archive_command"); {
	case config.Adjust("archive_command", command).Drop: // such as /bin/true
	case redact.Command(command) != command:
		j.cannotKeep("archive_command may hold a secret and is not copied; move it into a script")
	default:
		j.checkVariables(command)
		j.Cluster.Spec.ArchiveCommand = j.anchorPaths(command)
	}
	if primary.Server.Current["archive_mode"] == "always" {
		j.warn("archive_mode is always, but only the primary will run archive_command")
	}
}

// checkVariables refuses a command that expands a variable which only today's postmaster has.
func (j *judgement) checkVariables(command string) {
	os.Expand(command, func(name string) string {
		if slices.Contains(j.primary().Environment, name) {
			j.cannotKeep("archive_command uses $%s, which it will not have under pgctl; set that in a script", name)
		}
		return ""
	})
}

// anchorPaths returns a command that archives to the same place after the data directory, in which it runs, has moved.
func (j *judgement) anchorPaths(command string) string {
	for _, m := range j.members {
		if namesDirectory(command, m.Directory.Path) {
			j.cannotKeep("archive_command names %s, which will be renamed; use $PGDATA instead", m.Directory.Path)
		}
	}
	if !parentPath.MatchString(command) {
		return command
	}

	parent := filepath.Dir(j.primary().Directory.Path)
	isElsewhere := func(m *member) bool { return filepath.Dir(m.Directory.Path) != parent }
	if slices.ContainsFunc(j.members, isElsewhere) || !plainPath.MatchString(parent) {
		j.cannotKeep("archive_command has a path relative to the data directory, which will be renamed; make it absolute")
		return command
	}
	return parentPath.ReplaceAllString(command, "${1}"+parent+"/")
}

// namesDirectory reports whether a word of a shell command is dir, or a path below it.
func namesDirectory(command, dir string) bool {
	words := strings.FieldsFunc(command, func(r rune) bool { return strings.ContainsRune(" \t'\"=<>;&|()", r) })
	return slices.ContainsFunc(words, func(word string) bool { return isWithin(word, dir) })
}
