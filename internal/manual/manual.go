// Package manual finds topics in the embedded documentation, and renders them for a terminal or a browser.
//
// A runbook is a second-level section of docs/runbooks.md. It treats a problem or an alert in an entry: a list item
// that begins with the code or name in backticks, and a colon. That page alone decides which runbook a code has.
package manual

import (
	"io/fs"
	"path"
	"regexp"
	"slices"
	"strings"
	"sync"

	"github.com/yuin/goldmark"
	"github.com/yuin/goldmark/ast"
	"github.com/yuin/goldmark/extension"
	"github.com/yuin/goldmark/text"

	"github.com/pgctl/pgctl/docs"
)

const (
	runbooksPage = "runbooks"
	alertPrefix  = "Pgctl"
)

var (
	entryPattern = regexp.MustCompile("(?m)^- `([\\w-]+)`: .*\n(?:  .*\n)*")
	notInAnchor  = regexp.MustCompile(`[^a-z0-9 -]`)

	markdown = sync.OnceValue(func() goldmark.Markdown { return goldmark.New(goldmark.WithExtensions(extension.Table)) })
)

// A Topic is a page of the documentation, or a section of one.
type Topic struct {
	Name     string   `json:"name"` // as [Find] accepts it
	Title    string   `json:"title"`
	Codes    []string `json:"codes,omitempty"`  // of the problems that a runbook treats
	Alerts   []string `json:"alerts,omitempty"` // likewise
	Markdown string   `json:"markdown"`

	page  string // path below docs, without .md
	level int    // of its heading
}

// Runbooks returns all runbooks, in the order of their page.
func Runbooks() []Topic { return slices.Clone(runbooks()) }

var runbooks = sync.OnceValue(func() (all []Topic) {
	for _, t := range sections(runbooksPage) {
		if t.level != 2 {
			continue
		}

		for _, entry := range entryPattern.FindAllStringSubmatch(t.Markdown, -1) {
			if strings.HasPrefix(entry[1], alertPrefix) {
				t.Alerts = append(t.Alerts, entry[1])
			} else {
				t.Codes = append(t.Codes, entry[1])
			}
		}
		all = append(all, t)
	}
	return all
})

// Guides returns the names of the pages that are written for users, such as guides/undo.
func Guides() (names []string) {
	for _, pattern := range []string{"getting-started/*", "guides/*", "migrating.md", "glossary.md", "reference/*"} {
		files, _ := fs.Glob(docs.Pages, pattern) // the patterns are well formed
		for _, file := range files {
			names = append(names, strings.TrimSuffix(file, ".md"))
		}
	}
	return names
}

// Names returns the names of all problems, alerts, runbooks and guides, sorted.
func Names() []string {
	names := Guides()
	for _, t := range runbooks() {
		names = slices.Concat(names, t.Codes, t.Alerts, []string{t.Name})
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// Containing returns those of [Names] that contain word, in any case.
func Containing(word string) []string {
	return slices.DeleteFunc(Names(), func(name string) bool {
		return !strings.Contains(strings.ToLower(name), strings.ToLower(word))
	})
}

// Find returns the topic with one of the [Names], or the page or section with a path such as docs/runbooks.md or
// runbooks#no-primary. For the code of a problem, the runbook lacks the entries of all others.
func Find(name string) (Topic, bool) {
	for _, t := range runbooks() {
		if slices.Contains(t.Codes, name) {
			return t.narrowedTo(name), true
		}
		if t.Name == name || slices.Contains(t.Alerts, name) {
			return t, true
		}
	}

	file, anchor, _ := strings.Cut(strings.TrimPrefix(name, "docs/"), "#")
	for _, t := range sections(strings.TrimSuffix(file, ".md")) {
		if anchor == "" || anchor == anchorOf(t.Title) {
			return t, true
		}
	}
	return Topic{}, false
}

func (t Topic) narrowedTo(code string) Topic {
	for _, entry := range entryPattern.FindAllStringSubmatch(t.Markdown, -1) {
		if entry[1] != code {
			t.Markdown = strings.Replace(t.Markdown, entry[0], "", 1)
		}
	}
	t.Codes = []string{code}
	t.Alerts = nil
	return t
}

// sections returns a topic for each heading of a page, or nil if there is no such page. The first is the whole page.
func sections(page string) (all []Topic) {
	source, err := docs.Pages.ReadFile(page + ".md")
	if err != nil {
		return nil
	}

	content := string(source)
	for node := parse(source).FirstChild(); node != nil; node = node.NextSibling() {
		heading, ok := node.(*ast.Heading)
		if !ok {
			continue
		}

		t := Topic{Name: page, Title: string(heading.Lines().Value(source)), page: page, level: heading.Level}
		if t.level > 1 {
			t.Name = nameOf(page, anchorOf(t.Title))
		}
		t.Markdown = content[startOf(heading, content):endOf(heading, content)]
		all = append(all, t)
	}
	return all
}

func parse(source []byte) ast.Node { return markdown().Parser().Parse(text.NewReader(source)) }

// startOf returns the offset of a heading's line.
func startOf(heading *ast.Heading, content string) int {
	return strings.LastIndexByte(content[:heading.Lines().At(0).Start], '\n') + 1
}

// endOf returns the offset at which a heading's section ends.
func endOf(heading *ast.Heading, content string) int {
	for node := heading.NextSibling(); node != nil; node = node.NextSibling() {
		if next, ok := node.(*ast.Heading); ok && next.Level <= heading.Level {
			return startOf(next, content)
		}
	}
	return len(content)
}

func anchorOf(title string) string {
	return strings.ReplaceAll(notInAnchor.ReplaceAllString(strings.ToLower(title), ""), " ", "-")
}

func nameOf(page, anchor string) string {
	switch {
	case anchor == "":
		return page
	case page == runbooksPage:
		return anchor
	}
	return page + "#" + anchor
}

// target returns the name of the topic that a link in t leads to, or false if the binary does not have it.
func (t Topic) target(link *ast.Link) (string, bool) {
	file, anchor, _ := strings.Cut(string(link.Destination), "#")
	if file == "" {
		return nameOf(t.page, anchor), true
	}

	file = path.Join(path.Dir(t.page), file)
	_, err := fs.Stat(docs.Pages, file)
	return nameOf(strings.TrimSuffix(file, ".md"), anchor), err == nil
}

func isExternal(link *ast.Link) bool { return strings.Contains(string(link.Destination), "://") }
