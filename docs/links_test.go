package docs_test

import (
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"sigs.k8s.io/yaml"
)

var pagePath = regexp.MustCompile(`\bdocs/[\w/-]+\.md(#[\w-]+)?`)

func TestIndexListsEveryPage(t *testing.T) {
	all := pages(t)
	for name := range all {
		if filepath.Base(name) != "README.md" && !strings.Contains(all["README.md"], "]("+name) {
			t.Errorf("docs/README.md has no link to %s", name)
		}
	}
}

// This covers the runbooks of problems and alert rules, and the pages that hints and comments name.
func TestPagesNamedInCodeExist(t *testing.T) {
	runbooks := 0
	err := fs.WalkDir(os.DirFS(root), ".", func(name string, _ fs.DirEntry, err error) error {
		isSource := slices.Contains([]string{".go", ".js", ".yaml", ".toml"}, filepath.Ext(name))
		if err != nil || !isSource || strings.Contains(name, "testdata/") {
			return err
		}
		text, err := os.ReadFile(filepath.Join(root, name))
		for _, to := range pagePath.FindAllString(string(text), -1) {
			if problem := checkLink(root, "", to); problem != "" {
				t.Errorf("%s: %s: %s", name, to, problem)
			}
			if strings.HasPrefix(name, "node/health/") && strings.Contains(to, "runbooks.md#") {
				runbooks++
			}
		}
		return err
	})
	if err != nil || runbooks == 0 {
		t.Errorf("found %d runbooks of problems: %v", runbooks, err)
	}
}

func TestEveryAlertHasARunbook(t *testing.T) {
	var file struct {
		Groups []struct {
			Rules []struct {
				Alert       string
				Annotations map[string]string
			}
		}
	}
	text, err := os.ReadFile(filepath.Join(root, "packaging/prometheus-rules.yaml"))
	if err != nil {
		t.Fatal(err)
	}
	if err := yaml.Unmarshal(text, &file); err != nil || len(file.Groups) == 0 {
		t.Fatalf("no alert rules: %v", err)
	}
	for _, group := range file.Groups {
		for _, rule := range group.Rules {
			if !strings.HasPrefix(rule.Annotations["runbook"], "docs/runbooks.md#") {
				t.Errorf("alert %s names no section of the runbooks", rule.Alert)
			}
		}
	}
}
