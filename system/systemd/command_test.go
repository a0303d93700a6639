package systemd

import (
	"os/exec"
	"slices"
	"strings"
	"testing"
)

func TestCommandLineHasNothingThatAReloadCorrupts(t *testing.T) {
	words := []string{`$HOME`, `a;b`, `it's`, "`date`", `back\slash`, "two\nlines\n", `"`, ``}
	p := Command{Path: "/bin/sh", Env: []string{"KEPT=yes"}}
	p.Args = append([]string{"-c", `printf '%s|' "$KEPT" "$PGCTL_COMMAND" "$@"`, "sh"}, words...)

	argv, env := commandLine(p)
	if line := strings.Join(argv, " "); strings.ContainsAny(line, "$;") {
		t.Errorf("ExecStart is %s", line)
	}

	cmd := exec.CommandContext(t.Context(), argv[0], argv[1:]...)
	cmd.Env = env
	out, err := cmd.Output()
	if want := "yes||" + strings.Join(words, "|") + "|"; err != nil || string(out) != want {
		t.Errorf("the command has printed %q (%v), want %q", out, err, want)
	}
}

func TestPlainCommandNeedsNoShell(t *testing.T) {
	argv, env := commandLine(Command{Path: "/bin/postgres", Args: []string{"-D", "/data"}})
	if !slices.Equal(argv, []string{"/bin/postgres", "-D", "/data"}) || len(env) > 0 {
		t.Errorf("got %q in %q", argv, env)
	}
}
