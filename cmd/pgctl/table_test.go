package main

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/pgctl/pgctl/api"
)

func TestNameCannotForgeRow(t *testing.T) {
	var out strings.Builder
	printRoles(&out, api.Roles{Roles: []api.RoleInfo{{Name: "audit\tsql\nbackup", MemberOf: []string{"a\nb"}}}})

	rows := strings.Split(strings.TrimSpace(out.String()), "\n")
	if len(rows) != 1 || strings.Count(rows[0], "\t") != strings.Count(rolesHeader, "\t") {
		t.Errorf("one role has become %q", rows)
	}
}

func TestCellOfManyItemsIsShort(t *testing.T) {
	var roles []string
	for n := range 1000 {
		roles = append(roles, fmt.Sprint("r", n))
	}
	if got, want := listCell(roles), "r0, r1, r2, r3, r4, r5, r6, r7 and 992 more"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestTablesUseRowf(t *testing.T) {
	row := regexp.MustCompile(`fmt\.Fprintf\(\w+, "[^"]*\\t.*`)
	files, _ := filepath.Glob("*.go") // the pattern is well formed
	for _, path := range files {
		text, err := os.ReadFile(path)
		if err != nil {
			t.Fatal(err)
		}
		if found := row.Find(text); found != nil {
			t.Errorf("%s must use rowf, or a name could forge a row: %s", path, found)
		}
	}
}
