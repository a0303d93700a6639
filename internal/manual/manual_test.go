package manual

import (
	"regexp"
	"slices"
	"strings"
	"testing"
)

func TestEveryRunbookAnswersFourQuestions(t *testing.T) {
	want := []string{"What clients see", "What to check", "What to do", "When it is over"}
	answered := regexp.MustCompile(`(?m)^### (.*)\n\n[^#]`)
	for _, runbook := range Runbooks() {
		var got []string
		for _, match := range answered.FindAllStringSubmatch(runbook.Markdown, -1) {
			got = append(got, match[1])
		}
		if !slices.Equal(got, want) {
			t.Errorf("%s answers %q, want %q", runbook.Name, got, want)
		}

		_, remedies, _ := strings.Cut(runbook.Markdown, "### What to do")
		for _, entry := range entryPattern.FindAllStringSubmatch(runbook.Markdown, -1) {
			if !strings.Contains(remedies, entry[0]) || len(strings.Fields(entry[0])) < 10 {
				t.Errorf("%s does not say what to do about %s", runbook.Name, entry[1])
			}
		}
	}
}

func TestEveryLinkLeadsToATopic(t *testing.T) {
	link := regexp.MustCompile(`\(pgctl explain ([^ )]+)\)`)
	names := Names()
	for n := 0; n < len(names); n++ {
		topic, ok := Find(names[n])
		if !ok {
			t.Errorf("there is no topic %s", names[n])
		}
		for _, match := range link.FindAllStringSubmatch(topic.Text(), -1) {
			if !slices.Contains(names, match[1]) {
				names = append(names, match[1])
			}
		}
	}
}

func TestRendering(t *testing.T) {
	topic := Topic{page: "guides/undo", level: 2, Markdown: "## Try it\n\n<!-- run: hidden -->\n" +
		"```sh\na <b\n```\n\n1. Read [this](../runbooks.md#no-primary) and [that](../../Makefile),\n" +
		"   and only then run `pgctl status shop`.\n\n| A | B |\n|---|---|\n| c | d |\n"}

	want := "Try it\n======\n\n    a <b\n\n1. Read this (pgctl explain no-primary) and that, and only then run\n" +
		"   `pgctl status shop`.\n\n| A | B\n| c | d\n"
	if got := topic.Text(); got != want {
		t.Errorf("got\n%s\nwant\n%s", got, want)
	}

	var page strings.Builder
	if err := topic.WriteHTML(&page, "/help/"); err != nil {
		t.Fatal(err)
	}
	for _, want := range []string{`<h1 id="try-it">`, "a &lt;b", `<a href="/help/no-primary">this</a> and that,`, "<td>"} {
		if !strings.Contains(page.String(), want) {
			t.Errorf("no %s in\n%s", want, &page)
		}
	}
}
