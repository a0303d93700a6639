package untrusted

import (
	"fmt"
	"io"
	"strings"
	"unicode"
)

// Escape replaces the characters that control a terminal or the direction of text with \uXXXX, which keeps JSON valid.
// Newlines and tabs stay, and invalid UTF-8 becomes U+FFFD.
func Escape(text string) string {
	var b strings.Builder
	for _, r := range text {
		if r != '\n' && r != '\t' && (unicode.IsControl(r) || unicode.Is(unicode.Bidi_Control, r)) {
			fmt.Fprintf(&b, `\u%04x`, r)
		} else {
			b.WriteRune(r)
		}
	}
	return b.String()
}

// Line is like Escape, and also replaces each run of white space with one blank, so that text cannot forge other lines.
func Line(text string) string { return Escape(strings.Join(strings.Fields(text), " ")) }

var cellEscaper = strings.NewReplacer("\n", `\u000a`, "\t", `\u0009`)

// Cell is like Escape, and also escapes newlines and tabs, so that text stays within one cell of a table.
func Cell(text string) string { return cellEscaper.Replace(Escape(text)) }

// Shorten returns text if it has at most limit bytes. Otherwise it returns as many whole characters as fit into limit
// together with an ellipsis.
func Shorten(text string, limit int) string {
	const ellipsis = "…"
	if len(text) <= limit {
		return text
	}
	return strings.ToValidUTF8(text[:max(0, limit-len(ellipsis))], "") + ellipsis
}

// Terminal applies Escape to all that is written to it. A character must not be split between two writes.
type Terminal struct {
	Raw io.Writer
}

// Write implements io.Writer.
func (t Terminal) Write(p []byte) (int, error) {
	if _, err := io.WriteString(t.Raw, Escape(string(p))); err != nil {
		return 0, err
	}
	return len(p), nil
}
