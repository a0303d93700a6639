package load

import (
	"bytes"
	"fmt"
	"hash/crc32"
	"strings"

	"github.com/pgctl/pgctl/internal/redact"
)

// A name keeps this many bytes of the beginning and of the end of a long statement.
const (
	nameHead = 400
	nameTail = 200
)

// QueryName returns the name under which the history keeps a statement: valid UTF-8 without comments, with single
// spaces, and with ? in place of each constant, parameter or list of them.
//
// Unlike PostgreSQL's query ID, it stays the same through a major upgrade or when a table is created again. The
// generated statements of an ORM differ at the end, so a long one keeps both ends and a checksum. That needs the whole
// text; one from pg_stat_activity may be cut off.
func QueryName(text string, whole bool) string {
	name := strings.ToValidUTF8(normalize(text), "\uFFFD")
	switch {
	case len(name) <= nameHead+nameTail:
		return name
	case !whole:
		return strings.ToValidUTF8(name[:nameHead], "") + redact.Ellipsis
	}
	return strings.ToValidUTF8(fmt.Sprintf("%s%s%s /* %08x */",
		name[:nameHead], redact.Ellipsis, name[len(name)-nameTail:], crc32.ChecksumIEEE([]byte(name))), "")
}

// normalize follows "Lexical Structure" in PostgreSQL's manual. A token that does not end takes the rest of the text.
func normalize(text string) string {
	var out []byte
	space := func() {
		if len(out) > 0 && out[len(out)-1] != ' ' {
			out = append(out, ' ')
		}
	}
	constant := func() {
		for _, list := range []string{"?,", "?, "} {
			if end := len(out) - len(list); end >= 0 && string(out[end:]) == list {
				out = out[:end]
			}
		}
		out = append(out, '?')
	}

	for text != "" {
		var n int // length of the token
		switch c := text[0]; {
		case c <= ' ':
			n = 1
			space()
		case strings.HasPrefix(text, "--"):
			n = lengthThrough(text, 2, "\n")
			space()
		case strings.HasPrefix(text, "/*"):
			n = commentLength(text)
			space()
		case c == '"':
			n = lengthThrough(text, 1, `"`)
			out = append(out, text[:n]...)
		case constantLength(text) > 0:
			n = constantLength(text)
			// Without standard_conforming_strings, the string would go on. LIKE ... ESCAPE '\' is common, and certain.
			if c == '\'' && n != stringLength(text, true) && !endsInEscape(out) {
				n = len(text)
			}
			constant()
		case c == ')' || c == ',':
			n = 1
			out = append(bytes.TrimRight(out, " "), c)
		default:
			n = 1
			if isLetter(c) {
				n = lengthWhile(text, func(c byte) bool { return isLetter(c) || isDigit(c) || c == '$' })
			}
			out = append(out, text[:n]...)
		}
		text = text[n:]
	}
	return strings.TrimRight(string(out), " ;")
}

func endsInEscape(text []byte) bool {
	const keyword = " escape "
	return bytes.EqualFold(text[max(len(text)-len(keyword), 0):], []byte(keyword))
}

// constantLength returns the length of the string, number or parameter with which text begins, or 0.
func constantLength(text string) int {
	c := text[0]
	next := byte(0)
	if len(text) > 1 {
		next = text[1]
	}

	switch {
	case c == '\'':
		return stringLength(text, false)
	case next == '\'' && strings.IndexByte("eEbBxXnN", c) >= 0:
		return 1 + stringLength(text[1:], c == 'e' || c == 'E')
	case isDigit(c), isDigit(next) && (c == '$' || c == '.' || c == '-'):
		return 1 + lengthWhile(text[1:], func(c byte) bool { return isDigit(c) || isLetter(c) || c == '.' })
	case c == '$':
		tag := 1 + lengthWhile(text[1:], func(c byte) bool { return isLetter(c) || isDigit(c) })
		if strings.HasPrefix(text[tag:], "$") {
			return lengthThrough(text, tag+1, text[:tag+1])
		}
	}
	return 0
}

func stringLength(text string, backslashes bool) int {
	for n := 1; n < len(text); n++ {
		if strings.HasPrefix(text[n:], "''") || (backslashes && text[n] == '\\') {
			n++
		} else if text[n] == '\'' {
			return n + 1
		}
	}
	return len(text)
}

func commentLength(text string) int {
	depth := 0
	for n := 0; n < len(text); n++ {
		if strings.HasPrefix(text[n:], "/*") {
			n++
			depth++
		} else if strings.HasPrefix(text[n:], "*/") {
			n++
			depth--
			if depth == 0 {
				return n + 1
			}
		}
	}
	return len(text)
}

// lengthThrough returns the length of text up to and including the first end at or after start.
func lengthThrough(text string, start int, end string) int {
	if n := strings.Index(text[start:], end); n >= 0 {
		return start + n + len(end)
	}
	return len(text)
}

func lengthWhile(text string, matches func(byte) bool) (n int) {
	for n < len(text) && matches(text[n]) {
		n++
	}
	return n
}

func isDigit(c byte) bool { return '0' <= c && c <= '9' }

func isLetter(c byte) bool { return ('a' <= c|0x20 && c|0x20 <= 'z') || c == '_' || c >= 0x80 }
