package scenario_test

import (
	"os"
	"strings"

	"github.com/pgctl/pgctl/lab/hosts"
	"github.com/pgctl/pgctl/lab/transcript"
)

const (
	productionPage = "docs/getting-started/production.md"
	installPage    = "docs/getting-started/install.md"
)

// checkShown compares output with the text block that follows the sh block of command on a page. It is TestDocs for
// commands that need real hosts, and likewise replaces an outdated block if UPDATE_DOCS is set.
func (w *workstation) checkShown(page, command, output string) {
	w.Helper()
	text, err := os.ReadFile("../../" + page)
	opening := command + "\n```\n\n```text\n"
	before, rest, found := strings.Cut(string(text), opening)
	if !found {
		w.Fatalf("%s shows no output of %s: %v", page, command, err)
	}
	shown, after, _ := strings.Cut(rest, "```")

	output = strings.NewReplacer("10.77.1.", "10.0.0.", hosts.SharedMount+"/backups", "/mnt/backups/pgctl",
		clientNetwork(w.testbed.(containerTestbed).Lab), "10.8.0.0/16", w.home, "/home/dba").Replace(output)
	switch missing := (transcript.Identifiers{}).Compare(transcript.Screen(shown), transcript.Screen(output)); {
	case len(missing) == 0:
	case os.Getenv("UPDATE_DOCS") != "":
		if err := os.WriteFile("../../"+page, []byte(before+opening+output+"```"+after), 0o644); err != nil {
			w.Fatal(err)
		}
	default:
		w.Errorf("%s: the output of %s lacks %q; UPDATE_DOCS=1 replaces it with:\n%s", page, command, missing, output)
	}
}

// runAsShown runs a command of pgctl that a page shows in full, and checks its output.
func (w *workstation) runAsShown(page string, args ...string) (output string) {
	w.Helper()
	output = w.mustRun(args...)
	w.Log(output)
	w.checkShown(page, strings.ReplaceAll(strings.Join(args, " "), "10.77.1.", "10.0.0."), output)
	return output
}
