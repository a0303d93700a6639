package main

import (
	"go/parser"
	"go/token"
	"os"
	"strings"
	"testing"
	"testing/fstest"
)

func TestHooksMatchProductionCode(t *testing.T) {
	sources, err := hookedSources(os.DirFS("../../../../.."), hookTable)
	if err != nil {
		t.Fatalf("code that a mutation hook replaces has changed:\n%v\n"+
			"Update the - and + lines of these entries so that they inject the same bug, then run make mutations.", err)
	}
	for file, source := range sources {
		if _, err := parser.ParseFile(token.NewFileSet(), file, source, 0); err != nil {
			t.Errorf("an entry of %s causes a syntax error: %v", hookTablePath, err)
		}
	}
}

func TestHookedSources(t *testing.T) {
	const table = "@ p.go\n- f(a, b)\n+ g()\n+ h()\n"
	const want = "package p; import " + mutationImport + "\ng()\nh()"
	for _, c := range []struct{ name, table, code, wantErr string }{
		{"exact", table, "f(a, b)", ""},
		{"wrapped", table, "f(\n\ta, // comment\n\tb,\n)", ""},
		{"longer identifier", table, "ff(a, b)", "0 times"},
		{"in a comment", table, "// f(a, b)", "0 times"},
		{"ambiguous", table, "f(a, b) + f(a, b)", "2 times"},
		{"missing file", "@ q.go\n- a\n+ b\n", "", "hooks.txt:2: open q.go"},
		{"missing replacement", "@ p.go\n- a\n", "a", "hooks.txt:3: expected"},
		{"missing original", "@ p.go\n+ a\n", "a", "hooks.txt:2: unexpected"},
	} {
		t.Run(c.name, func(t *testing.T) {
			sources, err := hookedSources(fstest.MapFS{"p.go": {Data: []byte("package p\n" + c.code)}}, c.table)
			if c.wantErr != "" {
				if err == nil || !strings.Contains(err.Error(), c.wantErr) {
					t.Errorf("error = %v, want %q", err, c.wantErr)
				}
			} else if err != nil || sources["p.go"] != want {
				t.Errorf("got %q, %v; want %q", sources["p.go"], err, want)
			}
		})
	}
}
