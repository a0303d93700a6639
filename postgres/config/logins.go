package config

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/pgctl/pgctl/model"
)

// identMap is the pg_ident map from the daemon's OS users to AgentRole and RescueRole.
const identMap = "pgctl"

// ident renders pg_ident.conf. Only an open instance gets the user's lines: a PostgreSQL that starts with one invalid
// regular expression loads no map at all, which would lock out the agent.
func (s Settings) ident() (string, error) {
	users := []string{"root"}
	if s.DaemonUser != "" && s.DaemonUser != "root" {
		users = append(users, s.DaemonUser)
	}

	text := "# Written by pgctl; changes here are overwritten.\n"
	for _, u := range users {
		for _, role := range []string{AgentRole, RescueRole} {
			text += identMap + " " + hbaQuote(u) + " " + role + "\n"
		}
	}

	for i, line := range s.Ident {
		if err := CheckIdent(line); err != nil {
			return "", model.Invalid(fmt.Sprintf("ident[%d]", i), "%v", err)
		}
		if s.Open {
			text += line + "\n"
		}
	}
	return text, nil
}

// CheckIdent returns an error if a user's line of pg_ident.conf is malformed, reads a file or adds to pgctl's own map.
// Regular expressions are left to PostgreSQL.
func CheckIdent(line string) error {
	if strings.ContainsAny(line, "\n\r\x00") || strings.HasSuffix(line, `\`) {
		return errors.New("must be a single line that does not end with a backslash")
	}

	words, balanced := HBAWords(line)
	switch {
	case !balanced:
		return errors.New("has an unterminated quote")
	case len(words) == 0:
		return nil
	case len(words) != 3 || slices.ContainsFunc(words, isList):
		return errors.New("must be MAP SYSTEM-USER ROLE, with double quotes around a name that has a space or a comma")
	case slices.ContainsFunc(words, func(word string) bool { return word[0] == '@' }):
		return errors.New("must not include names from a file")
	case unquote(words[0]) == identMap:
		return errors.New("uses the map " + identMap + ", which is reserved")
	}
	return nil
}

// isList reports whether a result of HBAWords has a comma outside quotes.
func isList(word string) bool {
	for n, part := range strings.Split(word, `"`) {
		if n%2 == 0 && strings.Contains(part, ",") {
			return true
		}
	}
	return false
}

func unquote(word string) string { return strings.ReplaceAll(word, `"`, "") }

// LDAPFile is the path, relative to the data directory, of the file with the result of LDAPOption. In pg_hba.conf
// itself the password would be in every backup, and in the log after every failed login; see
// findings/hba-option-from-file.sh.
const LDAPFile = "../tls/ldap"

// maxLDAPPassword keeps the option below the 256 bytes to which early releases of PostgreSQL 15 limit a word.
const maxLDAPPassword = 200

// LDAPOption returns the content of LDAPFile for a bind password. It ignores a final line break, which editors add to
// a file. Its error does not quote the password.
func LDAPOption(password string) (string, error) {
	password = strings.TrimRight(password, "\r\n")
	if password == "" || len(password) > maxLDAPPassword || strings.ContainsAny(password, "\n\r\x00") {
		return "", fmt.Errorf("the password must have 1 to %d bytes and no line break", maxLDAPPassword)
	}
	return hbaQuote("ldapbindpasswd="+password) + "\n", nil
}

// withLDAPPassword adds LDAPFile to a valid line of pg_hba.conf that has a bind DN but no password.
func withLDAPPassword(line string) string {
	words, _ := HBAWords(line)
	has := func(option string) bool {
		return slices.ContainsFunc(words, func(word string) bool { return strings.HasPrefix(unquote(word), option+"=") })
	}
	if !slices.Contains(words, "ldap") || !has("ldapbinddn") || has("ldapbindpasswd") {
		return line
	}
	return strings.Join(append(words, "@"+LDAPFile), " ")
}
