// Package redact removes passwords from SQL text that viewers can read.
package redact

import (
	"regexp"
	"strings"
)

// Ellipsis marks the place where a text was cut off.
const Ellipsis = "…"

// passwordPattern matches up to the start of a password in ALTER ROLE, in options and in connection strings and URIs.
var passwordPattern = regexp.MustCompile(`(?i)password\s*(=|/\*|--|(e|u&)?'|\$\w*\$)|postgres(ql)?://[^\s/:@]*:`)

// Password cuts text off where a password may begin. It does not look for the password's end, because the text may be
// truncated or malformed.
func Password(text string) string {
	if !strings.Contains(text, "://") && !strings.Contains(strings.ToLower(text), "password") {
		return text // much faster than the pattern
	}
	if match := passwordPattern.FindStringIndex(text); match != nil && match[1] < len(text) {
		return text[:match[1]] + Ellipsis
	}
	return text
}
