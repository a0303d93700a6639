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

	"github.com/pgctl/pgctl/internal/manual"
)

var (
	pagePath      = regexp.MustCompile(`\bdocs/[\w/-]+\.md(#[\w-]+)?`)
	pathInMessage = regexp.MustCompile(`".*\bdocs/[\w/-]+\.md.*"`)
	explained     = regexp.MustCompile(`pgctl explain ([a-z]+[/#-][\w/#-]+)`)
)

func TestIndexListsEveryPage(t *testing.T) {
	all := pages(t)
	for name := range all {
		if filepath.Base(name) != "README.md" && !strings.Contains(all["README.md"], "]("+name) {
			t.Errorf("docs/README.md has no link to %s", name)
		}
	}
}

// Comments name pages by their path. Messages name a command, since their reader may have only the binary.
func TestPagesNamedInCodeExist(t *testing.T) {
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
		}
		for _, match := range explained.FindAllStringSubmatch(string(text), -1) {
			if _, ok := manual.Find(match[1]); !ok {
				t.Errorf("%s: %s: there is no such topic", name, match[0])
			}
		}

		shipped := !strings.HasSuffix(name, "_test.go") && !strings.HasPrefix(name, "lab/")
		if message := pathInMessage.Find(text); message != nil && shipped {
			t.Errorf("%s: %s: name the page as pgctl explain PAGE", name, message)
		}
		return err
	})
	if err != nil {
		t.Error(err)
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
			topic := strings.TrimPrefix(rule.Annotations["runbook"], "pgctl explain ")
			if _, ok := manual.Find(rule.Alert); !ok || (topic != rule.Alert && topic != "{{ $labels.code }}") {
				t.Errorf("alert %s needs an entry in the runbooks, and must name it", rule.Alert)
			}
		}
	}
}
