// These tests check that the commands, links and tests that the documentation mentions exist.

package docs_test

import (
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// root is the repository root, relative to this directory.
const root = ".."

var (
	fenced  = regexp.MustCompile("(?ms)^```sh\n(.*?)^```")
	typed   = regexp.MustCompile(`(?m)^\$ (.*)$`) // in a console block
	inline  = regexp.MustCompile("`(pgctl [^`…|]+|make [a-z ]+|scripts/[a-z0-9-]+|examples/[a-z.-]+)`")
	link    = regexp.MustCompile(`\]\(([^)\s]+)\)`)
	heading = regexp.MustCompile(`(?m)^#+ (.*)$`)
	target  = regexp.MustCompile(`(?m)^([a-z-]+):`)
)

// commands returns the command lines in a page, with comments removed and continuation lines joined.
func commands(text string) []string {
	var found []string
	for _, block := range fenced.FindAllStringSubmatch(text, -1) {
		for line := range strings.Lines(strings.ReplaceAll(block[1], "\\\n", " ")) {
			line, _, _ = strings.Cut(line, "# ")
			line = strings.TrimSpace(line)
			if line != "" {
				found = append(found, line)
			}
		}
	}
	for _, line := range typed.FindAllStringSubmatch(strings.ReplaceAll(text, "\\\n", " "), -1) {
		found = append(found, line[1])
	}
	text = fenced.ReplaceAllString(text, "")
	for _, span := range inline.FindAllStringSubmatch(strings.ReplaceAll(text, "\n", " "), -1) {
		found = append(found, span[1])
	}
	return found
}

// checkCommand returns why a documented command line is invalid, or "". Third-party commands are not checked,
// and TestPrintedCommandsParse checks those of pgctl.
func checkCommand(line, makefile string) string {
	words := strings.Fields(line)
	exists := func(path string) bool {
		_, err := os.Stat(filepath.Join(root, path))
		return err == nil
	}
	switch {
	case words[0] == "make":
		for _, name := range words[1:] {
			if strings.Contains(name, "=") {
				break
			}
			targets := target.FindAllStringSubmatch(makefile, -1)
			if !slices.ContainsFunc(targets, func(m []string) bool { return m[1] == name }) {
				return "the Makefile has no target " + name
			}
		}
	case strings.HasPrefix(words[0], "scripts/") || strings.HasPrefix(words[0], "examples/"):
		if !exists(words[0]) {
			return words[0] + " does not exist"
		}
	}
	return ""
}

// pages returns the contents of README.md and the pages in docs, keyed by path.
func pages(t *testing.T) map[string]string {
	t.Helper()
	names, err := filepath.Glob("*.md")
	if err != nil {
		t.Fatal(err)
	}
	grouped, _ := filepath.Glob("*/*.md") // the pattern is well formed
	found := map[string]string{}
	for _, name := range slices.Concat(names, grouped, []string{filepath.Join(root, "README.md")}) {
		text, err := os.ReadFile(name)
		if err != nil {
			t.Fatal(err)
		}
		found[name] = string(text)
	}
	return found
}

func TestCommandsExist(t *testing.T) {
	makefile, err := os.ReadFile(filepath.Join(root, "Makefile"))
	if err != nil {
		t.Fatal(err)
	}
	for name, text := range pages(t) {
		for _, line := range commands(text) {
			if problem := checkCommand(line, string(makefile)); problem != "" {
				t.Errorf("%s: %s\n\t%s", name, line, problem)
			}
		}
	}
}

func TestLinksResolve(t *testing.T) {
	for name, text := range pages(t) {
		for _, match := range link.FindAllStringSubmatch(text, -1) {
			if problem := checkLink(filepath.Dir(name), name, match[1]); problem != "" {
				t.Errorf("%s: (%s) %s", name, match[1], problem)
			}
		}
	}
}

// checkLink returns why a link on a page in dir is broken, or "". External links are not checked.
func checkLink(dir, page, to string) string {
	if strings.Contains(to, "://") {
		return ""
	}
	file, anchor, _ := strings.Cut(to, "#")
	if file == "" {
		file = page
	} else {
		file = filepath.Join(dir, file)
	}
	text, err := os.ReadFile(file)
	if err != nil {
		return err.Error()
	}
	if anchor == "" {
		return ""
	}
	for _, match := range heading.FindAllStringSubmatch(string(text), -1) {
		slug := regexp.MustCompile(`[^a-z0-9 -]`).ReplaceAllString(strings.ToLower(match[1]), "")
		if strings.ReplaceAll(slug, " ", "-") == anchor {
			return ""
		}
	}
	return "no heading matches #" + anchor
}

func TestInvalidCommandsAndLinksAreDetected(t *testing.T) {
	for line, problem := range map[string]string{
		"make all":                     "",
		"make every X=1":               "no target every",
		"scripts/no-such":              "does not exist",
		"curl http://127.0.0.1/ --now": "",
	} {
		got := checkCommand(line, "all: other\n")
		if (problem == "" && got != "") || !strings.Contains(got, problem) {
			t.Errorf("%s: got %q, want %q", line, got, problem)
		}
	}
	page := "`pgctl a` and `make b`\n```sh\npgctl c \\\n  --d # why\n\n```\n```text\npgctl e\n```\n"
	if got, want := strings.Join(commands(page), ";"), "pgctl c    --d;pgctl a;make b"; got != want {
		t.Errorf("commands: got %q, want %q", got, want)
	}
	if checkLink(".", "docs_test.go", "no-such.md") == "" || checkLink(".", "reference/ports.md", "#no-such") == "" ||
		checkLink(".", "README.md", "reference/ports.md#ports") != "" {
		t.Error("checkLink accepted a broken link or rejected a valid one")
	}
}
