package systemd

import (
	"slices"
	"strings"
)

// A daemon-reload, as packages cause it, makes systemd read a transient unit from its file again. There, systemd 252
// has escaped each $ and ; in ExecStart, and does not undo that. A unit that has yet to start would then run another
// command; see lab/findings/systemd-reload-corrupts-transient-command.sh. The environment survives a reload, so it
// carries a command with those characters.
const (
	fragileCharacters = "$;"
	commandVariable   = "PGCTL_COMMAND"
	runVariable       = "eval \"`/usr/bin/printenv " + commandVariable + "`\""
)

// commandLine returns the argv, including the program, and the environment with which a unit runs p.
func commandLine(p Command) (argv, env []string) {
	argv = append([]string{p.Path}, p.Args...)
	if !strings.ContainsAny(strings.Join(argv, ""), fragileCharacters) {
		return argv, p.Env
	}

	script := "unset " + commandVariable + "; exec"
	for _, word := range argv {
		script += " '" + strings.ReplaceAll(word, "'", `'\''`) + "'"
	}
	return []string{"/bin/sh", "-c", runVariable}, append(slices.Clone(p.Env), commandVariable+"="+script)
}
