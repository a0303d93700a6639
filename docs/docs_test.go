// These tests check that the commands, links and tests that the documentation mentions exist.

package docs_test

import (
	"fmt"
	"os"
	"os/exec"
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
	option  = regexp.MustCompile(`(?:^|[\s,])(--?[a-zA-Z][a-zA-Z0-9-]*)`)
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

// helpFunc returns the output of `pgctl PATH --help`, or of `pgctl help --all` for an empty path.
type helpFunc func(path []string) (string, error)

// section returns the lines of a help text under all headings that end in suffix. For example, "OPTIONS:"
// also matches "GLOBAL OPTIONS:".
func section(text, suffix string) []string {
	var lines []string
	inSection := false
	for line := range strings.Lines(text) {
		line = strings.TrimRight(line, "\n")
		switch {
		case strings.HasSuffix(line, ":") && !strings.HasPrefix(line, " "):
			inSection = strings.HasSuffix(line, suffix)
		case inSection:
			lines = append(lines, strings.TrimSpace(line))
		}
	}
	return lines
}

// subcommands returns the command names and aliases listed in a help text.
func subcommands(text string) []string {
	var names []string
	for _, line := range section(text, "COMMANDS:") {
		list, _, _ := strings.Cut(line, "  ")
		for name := range strings.SplitSeq(list, ", ") {
			if name != "" && !strings.HasSuffix(name, ":") {
				names = append(names, name)
			}
		}
	}
	return names
}

// checkPgctl describes the first unknown subcommand or option in a pgctl command line, or returns "".
func checkPgctl(line string, getHelp helpFunc) string {
	words := strings.Fields(line)[1:]
	global, err := getHelp(nil)
	if err != nil {
		return err.Error()
	}
	var path []string
	text := global
	for len(words) > 0 && !strings.HasPrefix(words[0], "-") {
		names := subcommands(text)
		if !slices.Contains(names, words[0]) {
			takesArgument := strings.Contains(text, "[command options] [")
			if len(names) > 0 && !takesArgument {
				return fmt.Sprintf("no command %q under %q; available: %s",
					words[0], strings.Join(append([]string{"pgctl"}, path...), " "), strings.Join(names, ", "))
			}
			break
		}
		path = append(path, words[0])
		words = words[1:]
		text, err = getHelp(path)
		if err != nil {
			return err.Error()
		}
	}
	var known []string
	for _, line := range append(section(text, "OPTIONS:"), section(global, "OPTIONS:")...) {
		names, _, _ := strings.Cut(line, "  ")
		for _, match := range option.FindAllStringSubmatch(names, -1) {
			known = append(known, match[1])
		}
	}
	for _, word := range words {
		if word == "--" || word == "|" || word == ">" {
			break
		}
		name, _, _ := strings.Cut(word, "=")
		if strings.HasPrefix(name, "-") && name != "-" && !slices.Contains(known, name) {
			return fmt.Sprintf("%s has no option %s; available: %s",
				strings.Join(path, " "), name, strings.Join(known, " "))
		}
	}
	return ""
}

// checkCommand returns why a documented command line is invalid, or "". Third-party commands are not checked.
func checkCommand(line, makefile string, getHelp helpFunc) string {
	words := strings.Fields(line)
	exists := func(path string) bool {
		_, err := os.Stat(filepath.Join(root, path))
		return err == nil
	}
	switch {
	case words[0] == "pgctl" || words[0] == "bin/pgctl":
		return checkPgctl(line, getHelp)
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
	binary := filepath.Join(t.TempDir(), "pgctl")
	build := exec.Command("go", "build", "-buildvcs=false", "-o", binary, "./cmd/pgctl")
	build.Dir = root
	build.Env = append(os.Environ(), "CGO_ENABLED=0")
	if output, err := build.CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, output)
	}
	helpTexts := map[string]string{}
	getHelp := func(path []string) (string, error) {
		key := strings.Join(path, " ")
		if _, cached := helpTexts[key]; !cached {
			args := append(slices.Clone(path), "--help")
			if len(path) == 0 {
				args = []string{"help", "--all"}
			}
			output, err := exec.Command(binary, args...).CombinedOutput()
			if err != nil {
				return "", fmt.Errorf("pgctl %s --help: %w\n%s", key, err, output)
			}
			helpTexts[key] = string(output)
		}
		return helpTexts[key], nil
	}
	makefile, err := os.ReadFile(filepath.Join(root, "Makefile"))
	if err != nil {
		t.Fatal(err)
	}
	for name, text := range pages(t) {
		for _, line := range commands(text) {
			if problem := checkCommand(line, string(makefile), getHelp); problem != "" {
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
	helpTexts := map[string]string{
		"": "NAME:\n   pgctl\n\nCOMMANDS:\n   show, s  one cluster\n   help, h  this\n\n" +
			"   playground:\n     dev  three hosts\n\nGLOBAL OPTIONS:\n   --output value, -o value  as\n",
		"show":   "NAME:\n   pgctl show\n\nOPTIONS:\n   --wait  until it --exists\n",
		"dev":    "COMMANDS:\n   up  start\n",
		"dev up": "NAME:\n   pgctl dev up\n",
	}
	getHelp := func(path []string) (string, error) { return helpTexts[strings.Join(path, " ")], nil }
	for line, problem := range map[string]string{
		"pgctl show shop":              "",
		"pgctl show shop -o json":      "",
		"pgctl show --wait shop":       "",
		"pgctl show shop -- --exists":  "",
		"pgctl show shop --exists":     "no option --exists",
		"pgctl dev up":                 "",
		"pgctl dev down":               "no command \"down\"",
		"pgctl shwo shop":              "no command \"shwo\"",
		"make all":                     "",
		"make every X=1":               "no target every",
		"scripts/no-such":              "does not exist",
		"curl http://127.0.0.1/ --now": "",
	} {
		got := checkCommand(line, "all: other\n", getHelp)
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
