// Package redact decides what counts as a secret in parameters, pg_hba lines, SQL and PostgreSQL's messages, and
// removes it from what viewers can read.
package redact

import (
	"regexp"
	"slices"
	"strings"
)

const (
	// Ellipsis marks the place where a text was cut off.
	Ellipsis = "…"
	// Hidden replaces a secret value.
	Hidden = "(hidden)"
)

// secretWords mark the name of a parameter that holds a secret.
var secretWords = []string{
	"passw", "passphrase", "secret", "token", "credential", "conninfo",
	"apikey", "api_key", "accesskey", "access_key", "privatekey", "private_key",
}

// secretOption matches an option of pg_hba.conf, such as ldapbindpasswd or radiussecrets, up to its value.
const secretOption = `(?:passw|secret)\w*=`

var (
	secretName      = `[\w.$]*(` + strings.Join(secretWords, "|") + `)[\w.$]*`
	optionWithValue = regexp.MustCompile(`(?i)(` + secretOption + `)("[^"]*"|\S+)`)

	// secretStart matches up to the start of a secret.
	secretStart = regexp.MustCompile(`(?i)` + strings.Join([]string{
		`password\s*(=|/\*|--|(e|u&)?'|\$\w*\$)`,          // ALTER ROLE, options, connection strings
		`postgres(ql)?://[^\s/:@]*:`,                      // connection URIs
		secretOption,                                      // the log quotes the pg_hba line of a failed login
		`parameter "` + secretName + `"(: | changed to )`, // the log of a reload
		`\bset\s+(local\s+|session\s+)?"?[\w$]+\.` + secretName + `"?\s*(=|to\b)`, // only with a dot, unlike in UPDATE
		`set_config\s*\(\s*'` + secretName + `'\s*,`,
	}, "|"))

	// customKey matches the name of a custom parameter such as app.signing_key.
	customKey = regexp.MustCompile(`(?i)\.(.*_)?(key|salt)$`)

	// credentialInCommand matches an option or variable such as --cipher-pass=, and a URL with a password.
	credentialInCommand = regexp.MustCompile(`(?i)(pass|key)[= ]|://[^\s/:@]*:[^\s/@]+@`)

	// passwordInValue matches a connection string or URI with a password.
	passwordInValue = regexp.MustCompile(`(?i)password\s*=|postgres(ql)?://[^\s/:@]*:[^\s/@]+@`)
)

func mentionsSecret(text string) bool {
	lower := strings.ToLower(text)
	return slices.ContainsFunc(secretWords, func(word string) bool { return strings.Contains(lower, word) })
}

// Parameter returns the value of a PostgreSQL parameter, or Hidden if its name suggests a secret or the value is a
// connection string with a password.
func Parameter(name, value string) string {
	if value != "" && (mentionsSecret(name) || customKey.MatchString(name) || passwordInValue.MatchString(value)) {
		return Hidden
	}
	return value
}

// Command returns a shell command, or Hidden if it seems to hold a credential.
func Command(command string) string {
	if mentionsSecret(command) || credentialInCommand.MatchString(command) {
		return Hidden
	}
	return command
}

// IsSecretOption reports whether an authentication option of pg_hba.conf holds a secret.
func IsSecretOption(name string) bool { return optionWithValue.MatchString(name + "=" + Hidden) }

// HBA replaces the values of secret options of pg_hba.conf by Hidden, in free text such as a comment or a message. For
// a rule, use hba.Redact, which knows all ways to quote them.
func HBA(text string) string {
	return optionWithValue.ReplaceAllString(text, "${1}"+Hidden)
}

// Text cuts SQL or an English message of PostgreSQL off where a password, or a value that Parameter or HBA hides, may
// begin. It does not look for the secret's end, because the text may be truncated or malformed.
func Text(text string) string {
	if !strings.Contains(text, "://") && !mentionsSecret(text) {
		return text // much faster than the pattern
	}
	if match := secretStart.FindStringIndex(text); match != nil && match[1] < len(text) {
		return text[:match[1]] + Ellipsis
	}
	return text
}
