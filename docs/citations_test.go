package docs_test

import (
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

var (
	citedTest     = regexp.MustCompile("`(Test[A-Z]\\w+)`")
	citedScript   = regexp.MustCompile("`([a-z]+\\.txt): ([^`]+)`")
	citedScenario = regexp.MustCompile("`lab: ([^`]+)`")
	testFunc      = regexp.MustCompile(`(?m)^func (Test\w+)\(`)
	comment       = regexp.MustCompile(`(?m)^# (.*)$`)
)

// testIndex holds the Go tests, decision scripts and lab scenarios that a page can cite.
type testIndex struct {
	tests     map[string]bool
	scripts   map[string]string // concatenated comments, by file name
	scenarios string            // Go source of the scenarios
}

// missing returns the citations in page that are not in the index.
func (idx testIndex) missing(page string) (missing []string) {
	for _, match := range citedTest.FindAllStringSubmatch(page, -1) {
		if !idx.tests[match[1]] {
			missing = append(missing, match[1])
		}
	}
	for _, match := range citedScript.FindAllStringSubmatch(page, -1) {
		if !strings.Contains(idx.scripts[match[1]], match[2]) {
			missing = append(missing, match[1]+": "+match[2])
		}
	}
	for _, match := range citedScenario.FindAllStringSubmatch(page, -1) {
		if !regexp.MustCompile(`\bName:\s+"` + regexp.QuoteMeta(match[1]) + `"`).MatchString(idx.scenarios) {
			missing = append(missing, "lab: "+match[1])
		}
	}
	return missing
}

func TestCitedTestsExist(t *testing.T) {
	index := testIndex{tests: map[string]bool{}, scripts: map[string]string{}}
	err := filepath.WalkDir(root, func(path string, entry fs.DirEntry, err error) error {
		if err != nil || entry.IsDir() {
			return err
		}
		isTest := strings.HasSuffix(path, "_test.go")
		isScript := filepath.Dir(path) == filepath.Join(root, "node/ha/testdata") && strings.HasSuffix(path, ".txt")
		if !isTest && !isScript {
			return nil
		}
		text, err := os.ReadFile(path)
		if isTest {
			for _, match := range testFunc.FindAllStringSubmatch(string(text), -1) {
				index.tests[match[1]] = true
			}
			return err
		}
		var lines []string
		for _, match := range comment.FindAllStringSubmatch(string(text), -1) {
			lines = append(lines, match[1])
		}
		index.scripts[filepath.Base(path)] = strings.Join(lines, " ")
		return err
	})
	if err != nil {
		t.Fatal(err)
	}

	sources, _ := filepath.Glob(filepath.Join(root, "lab/scenario/*.go")) // well formed
	for _, path := range sources {
		source, err := os.ReadFile(path)
		if err != nil {
			t.Fatal(err)
		}
		index.scenarios += string(source)
	}

	cited := 0
	for name, text := range pages(t) {
		for _, missing := range index.missing(text) {
			t.Errorf("%s: %s does not exist", name, missing)
		}
		cited += len(citedTest.FindAllString(text, -1))
	}
	if cited < 25 {
		t.Errorf("found %d cited tests, want at least 25; check the citedTest pattern", cited)
	}
}

func TestMissingCitationsAreDetected(t *testing.T) {
	index := testIndex{
		tests: map[string]bool{"TestThere": true}, scripts: map[string]string{"act.txt": "One. Two goes on."},
		scenarios: `{Name: "power loss", MaxGap: failoverGap}`,
	}
	page := "`TestThere` `act.txt: Two goes on` `lab: power loss` `TestGone` `act.txt: Three` `rule.txt: One` `lab: power`"
	if got := strings.Join(index.missing(page), "; "); got != "TestGone; act.txt: Three; rule.txt: One; lab: power" {
		t.Errorf("missing: %s", got)
	}
}
