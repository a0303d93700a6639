package sim_test

import (
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"path/filepath"
	"testing"
)

// The simulator mirrors node/instance by hand, so a new ha.Action needs a case in the execute method of both. The test
// reads the source because constants cannot be enumerated at run time.
func TestEveryActionIsHandled(t *testing.T) {
	var actions []string
	for _, spec := range findNodes[*ast.ValueSpec](t, "..") {
		if typ, ok := spec.Type.(*ast.Ident); ok && typ.Name == "Action" && len(spec.Values) > 0 {
			for _, name := range spec.Names {
				actions = append(actions, "ha."+name.Name)
			}
		}
	}
	if len(actions) == 0 {
		t.Fatal("found no ha.Action constants")
	}
	for pkg, dir := range map[string]string{"sim": ".", "instance": "../../instance"} {
		handled := executeCases(t, dir)
		for _, action := range actions {
			if !handled[action] {
				t.Errorf("package %s: execute has no case for %s", pkg, action)
			}
		}
	}
}

// executeCases returns the case expressions of the execute method in dir.
func executeCases(t *testing.T, dir string) map[string]bool {
	t.Helper()
	cases := map[string]bool{}
	for _, fn := range findNodes[*ast.FuncDecl](t, dir) {
		if fn.Name.Name != "execute" {
			continue
		}
		for node := range ast.Preorder(fn) {
			if clause, ok := node.(*ast.CaseClause); ok {
				for _, expr := range clause.List {
					cases[types.ExprString(expr)] = true
				}
			}
		}
	}
	return cases
}

// findNodes returns all syntax nodes of type N in the Go files of dir.
func findNodes[N ast.Node](t *testing.T, dir string) []N {
	t.Helper()
	paths, err := filepath.Glob(filepath.Join(dir, "*.go"))
	if err != nil {
		t.Fatal(err)
	}
	var found []N
	for _, path := range paths {
		file, err := parser.ParseFile(token.NewFileSet(), path, nil, parser.SkipObjectResolution)
		if err != nil {
			t.Fatal(err)
		}
		for node := range ast.Preorder(file) {
			if n, ok := node.(N); ok {
				found = append(found, n)
			}
		}
	}
	return found
}
