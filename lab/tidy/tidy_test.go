// Package tidy checks the source rules that no linter covers. docs/CONTRIBUTING.md explains them.
package tidy

import (
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"os"
	"path"
	"slices"
	"strings"
	"testing"
)

// A rule inspects the syntax of the Go files that match paths and not except. A pattern has the syntax of path.Match,
// or is a directory with a trailing slash, which matches everything below it. A rule without paths is for all files.
type rule struct {
	name          string
	paths, except []string
	tests         bool // whether test files are inspected too
	violates      func(ast.Node) bool
	advice        string
	good, bad     []string // declarations that the rule must accept and reject
}

func (r rule) check(t *testing.T, name, source string) (violations []string) {
	t.Helper()
	fset := token.NewFileSet()
	file, err := parser.ParseFile(fset, name, source, parser.ParseComments|parser.SkipObjectResolution)
	if err != nil {
		t.Fatal(err)
	}
	for n := range ast.Preorder(file) {
		if r.violates(n) {
			violations = append(violations, fmt.Sprintf("%s: %s", fset.Position(n.Pos()), r.advice))
		}
	}
	return violations
}

func (r rule) covers(name string) bool {
	if strings.HasSuffix(name, "_test.go") && !r.tests {
		return false
	}
	selected := len(r.paths) == 0 || matches(name, r.paths...)
	return selected && !matches(name, r.except...)
}

func matches(name string, patterns ...string) bool {
	return slices.ContainsFunc(patterns, func(pattern string) bool {
		ok, _ := path.Match(pattern, name) // a malformed pattern matches nothing, which TestRules reports
		return ok || (strings.HasSuffix(pattern, "/") && strings.HasPrefix(name, pattern))
	})
}

// root is the top of the source tree.
var root = os.DirFS("../..")

// goFiles returns the paths of all Go files below root.
func goFiles(t *testing.T) (files []string) {
	t.Helper()
	err := fs.WalkDir(root, ".", func(name string, _ fs.DirEntry, err error) error {
		if strings.HasSuffix(name, ".go") {
			files = append(files, name)
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return files
}

func TestRules(t *testing.T) {
	files := goFiles(t)
	for _, r := range rules {
		t.Run(r.name, func(t *testing.T) {
			// A renamed file must not escape its rule unnoticed.
			for _, pattern := range slices.Concat(r.paths, r.except) {
				if !slices.ContainsFunc(files, func(name string) bool { return matches(name, pattern) }) {
					t.Errorf("pattern %s matches no file", pattern)
				}
			}
			for _, name := range files {
				if !r.covers(name) {
					continue
				}
				source, err := fs.ReadFile(root, name)
				if err != nil {
					t.Fatal(err)
				}
				for _, violation := range r.check(t, name, string(source)) {
					t.Error(violation)
				}
			}
		})
	}
}

func TestRuleExamples(t *testing.T) {
	for _, r := range rules {
		if len(r.bad) == 0 {
			t.Errorf("rule %q has no example of a violation", r.name)
		}
		for _, example := range slices.Concat(r.good, r.bad) {
			got := len(r.check(t, "example.go", "package p\n"+example)) > 0
			if want := slices.Contains(r.bad, example); got != want {
				t.Errorf("rule %q on %q: rejected = %t, want %t", r.name, example, got, want)
			}
		}
	}
}
