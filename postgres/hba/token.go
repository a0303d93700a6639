// Package hba parses, checks, matches and quotes the rules of pg_hba.conf, as "The pg_hba.conf File" in the PostgreSQL
// manual describes them. pg_ident.conf has the same lexical rules, so [Split] and [Reader] serve it too.
package hba

import (
	"regexp"
	"slices"
	"strings"

	"github.com/pgctl/pgctl/internal/redact"
	"github.com/pgctl/pgctl/model"
)

// A Token is a keyword, name, address or option as it is written, with its double quotes.
type Token string

var quotedPart = regexp.MustCompile(`"(""|[^"])*"`)

// Text returns the token without its quotes. Between quotes, two of them stand for one.
func (t Token) Text() string {
	return quotedPart.ReplaceAllStringFunc(string(t), func(part string) string {
		return strings.ReplaceAll(part[1:len(part)-1], `""`, `"`)
	})
}

// Is reports whether the token is a keyword such as all. A token that begins with a quote is always a name.
func (t Token) Is(keyword string) bool {
	return !strings.HasPrefix(string(t), `"`) && t.Text() == keyword
}

// IsFile reports whether the token has the form @FILE, and stands for the tokens in that file.
func (t Token) IsFile() bool { return strings.HasPrefix(string(t), "@") }

// IsRegexp reports whether PostgreSQL 16 and later take the token as a regular expression, even if it is quoted.
func (t Token) IsRegexp() bool { return strings.HasPrefix(t.Text(), "/") }

// Option splits a token of the form NAME=VALUE. It returns false if there is no equals sign.
func (t Token) Option() (name, value string, ok bool) { return strings.Cut(t.Text(), "=") }

// Quote returns the token that has the given text and is no keyword. The format cannot express a line break.
func Quote(text string) string { return `"` + strings.ReplaceAll(text, `"`, `""`) + `"` }

// A Field is a list of tokens with commas between them. [Split] returns no empty one.
type Field []Token

var plainName = regexp.MustCompile(`^\+?[-_.A-Za-z0-9]+$`)

// FieldOf returns the field for a list of databases or roles in pg_hba_file_rules. That view drops all quotes, so a
// name that looks like a keyword or a group is taken as one.
func FieldOf(names []string) Field {
	var field Field
	for _, name := range names {
		switch group, isGroup := strings.CutPrefix(name, "+"); {
		case plainName.MatchString(name):
		case isGroup:
			name = "+" + Quote(group)
		default:
			name = Quote(name)
		}
		field = append(field, Token(name))
	}
	return field
}

// String returns the field as it is written in a file.
func (f Field) String() string {
	tokens := make([]string, len(f))
	for n, t := range f {
		tokens[n] = string(t)
	}
	return strings.Join(tokens, ",")
}

// A Record is the fields of one line. It is empty for a blank line or a comment.
type Record []Field

// String returns the record as a line, without empty fields and without a line break.
func (r Record) String() string {
	var fields []string
	for _, f := range r {
		if len(f) > 0 {
			fields = append(fields, f.String())
		}
	}
	return strings.Join(fields, " ")
}

// separators end a token, unless they are quoted.
const separators = " \t\r,"

// Split divides a line into fields, and drops its comment. A field continues only if a comma follows its token at
// once: "a, b" is one field, and "a ,b" are two. It fails with CodeInvalid for an unterminated quote.
func Split(line string) (Record, error) {
	var record Record
	continues := false
	for {
		line = strings.TrimLeft(line, separators)
		if line == "" || line[0] == '#' {
			return record, nil
		}

		end, balanced := tokenEnd(line)
		if !balanced {
			return nil, model.Errorf(model.CodeInvalid, "has an unterminated quote")
		}
		if !continues {
			record = append(record, nil)
		}
		last := len(record) - 1
		record[last] = append(record[last], Token(line[:end]))

		line = line[end:]
		continues = strings.HasPrefix(line, ",")
	}
}

// tokenEnd returns the length of the token with which text begins.
func tokenEnd(text string) (end int, balanced bool) {
	quoted := false
	for at, c := range text {
		if c == '"' {
			quoted = !quoted
		} else if !quoted && strings.ContainsRune(separators+"#", c) {
			return at, true
		}
	}
	return len(text), !quoted
}

// SplitUntrusted is [Split] for a user's line that will be written into a file. It also fails with CodeInvalid if the
// line would add or swallow another line, and with CodeRefused if it has a token @FILE.
func SplitUntrusted(line string) (Record, error) {
	if strings.ContainsAny(line, "\n\r\x00") {
		return nil, model.Errorf(model.CodeInvalid, "must be one line of text")
	}

	// A backslash continues even a comment. One before the comment ends the line once that is formatted again.
	record, err := Split(line)
	if strings.HasSuffix(strings.TrimSpace(line), `\`) || strings.HasSuffix(strings.TrimSpace(record.String()), `\`) {
		return nil, model.Errorf(model.CodeInvalid, "ends with a backslash, which would join it with the next line")
	}
	if slices.ContainsFunc(slices.Concat(record...), Token.IsFile) {
		return nil, model.Errorf(model.CodeRefused, "includes names from a file").WithHint("list the names inline")
	}
	return record, err
}

// Redact returns a line in which redact.Hidden replaces the values of secret options, however they are quoted.
func Redact(line string) string {
	record, _ := Split(line) // the last step covers a malformed line, and comments

	var done strings.Builder
	for _, token := range slices.Concat(record...) {
		before, after, _ := strings.Cut(line, string(token))
		if name, _, ok := token.Option(); ok && redact.IsSecretOption(name) {
			token = Token(name + "=" + redact.Hidden)
		}
		done.WriteString(before + string(token))
		line = after
	}
	return redact.HBA(done.String() + line)
}
