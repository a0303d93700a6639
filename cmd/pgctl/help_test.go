package main

import (
	"strings"
	"testing"
)

func TestHelpListsEveryCommand(t *testing.T) {
	root := rootCommand(commands())
	short := helpOf(root, nil)
	for _, c := range root.Subcommands {
		if listed := strings.Contains(short, "\n   "+c.Name+" "); listed == c.Hidden {
			t.Errorf("%s: hidden is %v, and listed is %v", c.Name, c.Hidden, listed)
		}
	}

	all := listByCategory(root, root.leaves())
	manual, err := manualPage(root)
	if err != nil {
		t.Fatal(err)
	}
	for _, d := range root.leaves() {
		if !strings.Contains(all, "\n   "+strings.Join(d.path, " ")+" ") {
			t.Errorf("help --all lacks %s", d.path)
		}
		if !strings.Contains(manual, fullName(d.path)+" [options]") {
			t.Errorf("the manual page lacks %s", d.path)
		}
	}
}
