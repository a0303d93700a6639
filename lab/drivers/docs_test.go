package drivers

import (
	"io/fs"
	"os"
	"regexp"
	"strings"
	"testing"

	"github.com/pgctl/pgctl/api"
)

// The documentation has a snippet for every driver, and each is part of a client that the tests run.
func TestDocumentedSnippets(t *testing.T) {
	normalize := func(text []byte) string { return strings.Join(strings.Fields(string(text)), " ") }
	var programs string
	err := fs.WalkDir(sources, ".", func(path string, _ fs.DirEntry, err error) error {
		text, _ := sources.ReadFile(path) // fails for a directory
		programs += normalize(text)
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	page, err := os.ReadFile("../../docs/guides/connecting.md")
	if err != nil {
		t.Fatal(err)
	}
	snippets := regexp.MustCompile("(?ms)^```(?:python|go|java|js)\n(.*?)^```").FindAllSubmatch(page, -1)
	if len(snippets) < len(api.Drivers) {
		t.Errorf("%d snippets for %d drivers", len(snippets), len(api.Drivers))
	}
	for _, snippet := range snippets {
		if !strings.Contains(programs, normalize(snippet[1])) {
			t.Errorf("no client contains this snippet:\n%s", snippet[1])
		}
	}
}
