package config

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/postgres/hba"
)

// identMap is the pg_ident map from the daemon's OS users to AgentRole, RescueRole and QueryRole.
const identMap = "pgctl"

// AgentMapping returns the line of pg_ident.conf that admits an OS user as AgentRole or RescueRole.
func AgentMapping(user, role string) string {
	return identMap + " " + hba.Quote(user) + " " + role + "\n"
}

// ident renders pg_ident.conf. Only an open instance gets the user's lines: a PostgreSQL that starts with one invalid
// regular expression loads no map at all, which would lock out the agent.
func (s Settings) ident() (string, error) {
	users := []string{"root"}
	if s.DaemonUser != "" && s.DaemonUser != "root" {
		users = append(users, s.DaemonUser)
	}

	text := "# Written by pgctl; changes here are overwritten.\n"
	for _, u := range users {
		for _, role := range []string{AgentRole, RescueRole, QueryRole} {
			text += AgentMapping(u, role)
		}
	}

	for i, line := range s.Ident {
		if err := CheckIdent(line); err != nil {
			return "", model.Invalid(fmt.Sprintf("ident[%d]", i), "%w", err)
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
	record, err := hba.SplitUntrusted(line)
	switch {
	case err != nil || len(record) == 0:
		return err
	case len(record) != 3 || len(slices.Concat(record...)) != 3:
		return errors.New("must be MAP SYSTEM-USER ROLE, with double quotes around a name that has a space or a comma")
	case record[0][0].Text() == identMap:
		return errors.New("uses the map " + identMap + ", which is reserved")
	}
	return nil
}

// LDAPFile is the path, relative to the data directory, of the file with the result of LDAPOption. In pg_hba.conf
// itself the password would be in every backup, and in the log after every failed login; see
// lab/findings/hba-option-from-file.sh.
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
	return hba.Quote("ldapbindpasswd="+password) + "\n", nil
}
