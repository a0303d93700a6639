package manual

import (
	"fmt"
	"strings"
	"unicode/utf8"

	"github.com/yuin/goldmark/ast"
	tables "github.com/yuin/goldmark/extension/ast"
	"github.com/yuin/goldmark/util"
)

const (
	textWidth = 80
	// glue stands for a space at which no line may break, so that a command can be copied.
	glue = "\x00"
)

// Text returns t for a terminal. A link becomes the command that prints its target.
func (t Topic) Text() string {
	r := textRenderer{t, []byte(t.Markdown)}
	return strings.ReplaceAll(r.blocks(parse(r.source), textWidth, "\n\n"), glue, " ") + "\n"
}

type textRenderer struct {
	topic  Topic
	source []byte
}

func (r textRenderer) blocks(parent ast.Node, width int, separator string) string {
	var all []string
	for node := parent.FirstChild(); node != nil; node = node.NextSibling() {
		if node.Kind() != ast.KindHTMLBlock {
			all = append(all, r.block(node, width))
		}
	}
	return strings.Join(all, separator)
}

func (r textRenderer) block(node ast.Node, width int) string {
	switch node := node.(type) {
	case *ast.Heading:
		title := r.inlines(node)
		rule := "-"
		if node.Level == r.topic.level {
			rule = "="
		}
		return title + "\n" + strings.Repeat(rule, utf8.RuneCountInString(title))
	case *ast.FencedCodeBlock, *ast.CodeBlock:
		return hang("    ", strings.TrimRight(string(node.Lines().Value(r.source)), "\n"))
	case *ast.List:
		return r.list(node, width)
	case *ast.Blockquote, *tables.Table:
		return r.blocks(node, width, "\n")
	case *tables.TableHeader, *tables.TableRow:
		return hang("| ", wrap(r.blocks(node, width, " | "), width-2))
	}
	return wrap(r.inlines(node), width)
}

func (r textRenderer) list(list *ast.List, width int) string {
	var items []string
	for item := list.FirstChild(); item != nil; item = item.NextSibling() {
		marker := "- "
		if list.IsOrdered() {
			marker = fmt.Sprintf("%d. ", list.Start+len(items))
		}
		items = append(items, hang(marker, r.blocks(item, width-len(marker), "\n")))
	}
	return strings.Join(items, "\n")
}

func (r textRenderer) inlines(parent ast.Node) string {
	var out strings.Builder
	for node := parent.FirstChild(); node != nil; node = node.NextSibling() {
		out.WriteString(r.inline(node))
	}
	return out.String()
}

func (r textRenderer) inline(node ast.Node) string {
	content := r.inlines(node)
	switch node := node.(type) {
	case *ast.Text:
		value := node.Value(r.source)
		if !node.IsRaw() {
			value = util.UnescapePunctuations(value)
		}
		if node.SoftLineBreak() || node.HardLineBreak() {
			return string(value) + " "
		}
		return string(value)
	case *ast.CodeSpan:
		return unbroken("`" + content + "`")
	case *ast.Emphasis:
		return "*" + content + "*"
	case *ast.AutoLink:
		return string(node.URL(r.source))
	case *ast.Link:
		if name, ok := r.topic.target(node); ok {
			return content + " " + unbroken("(pgctl explain "+name+")")
		}
		if isExternal(node) {
			return content + " (" + string(node.Destination) + ")"
		}
	}
	return content
}

func unbroken(text string) string { return strings.Join(strings.Fields(text), glue) }

// hang puts marker before the first line of text, and indents the others to match.
func hang(marker, text string) string {
	return marker + strings.ReplaceAll(text, "\n", "\n"+strings.Repeat(" ", len(marker)))
}

func wrap(text string, width int) string {
	var lines []string
	for word := range strings.FieldsSeq(text) {
		if last := len(lines) - 1; last >= 0 && utf8.RuneCountInString(lines[last]+word) < width {
			lines[last] += " " + word
		} else {
			lines = append(lines, word)
		}
	}
	return strings.Join(lines, "\n")
}
