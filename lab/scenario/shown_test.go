package scenario_test

import (
	"os"
	"slices"
	"strings"

	"github.com/pgctl/pgctl/lab/transcript"
)

// runAsShown runs a command of pgctl that a page in docs must have in a console block, and compares its output.
func (w *workstation) runAsShown(name string, args ...string) (output string) {
	w.Helper()
	text, err := os.ReadFile("../../docs/" + name)
	if err != nil {
		w.Fatal(err)
	}
	page, err := transcript.Parse(string(text))
	if err != nil {
		w.Fatal(err)
	}
	command := "pgctl " + strings.Join(args, " ")
	at := slices.IndexFunc(page.Steps, func(s *transcript.Step) bool { return s.Text == command })
	if at < 0 {
		w.Fatalf("%s does not show %s", name, command)
	}

	output = w.mustRun(args...)
	w.Log(output)
	if missing := (transcript.Identifiers{}).Compare(page.Steps[at].Body, transcript.Screen(output)); missing != nil {
		w.Errorf("%s:%d: the output lacks %q", name, page.Steps[at].Line, missing)
	}
	return output
}
