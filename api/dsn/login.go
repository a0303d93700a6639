package dsn

import (
	"slices"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/postgres/hba"
)

// A Login has what decides how a role is authenticated.
type Login struct {
	api.Target
	HBA      []string // the cluster's own lines of pg_hba.conf; empty for the default ones
	AddedHBA []string // which precede them
	Tokens   bool     // the installation has an identity provider
	// Managed means that pgctl has set the role's password, which makes it a SCRAM verifier and the role no person.
	Managed bool
}

// UsesSCRAM reports whether the role logs in with SCRAM over TLS from every address that is admitted. It returns false
// if only the server can tell.
func (l Login) UsesSCRAM() bool {
	for _, line := range slices.Concat(l.AddedHBA, l.HBA) {
		rule, err := hba.Parse(line)
		if err != nil {
			return false
		}

		matches := rule.MatchesOverTLS(l.User, l.Database)
		if matches != hba.No && !l.allows(rule, matches) {
			return false
		}
		if matches == hba.Yes && rule.Address.Is("all") {
			return true
		}
	}
	return len(l.HBA) > 0 || l.Managed || !l.Tokens
}

// allows reports whether a rule that may match leaves the role with no other method than SCRAM.
func (l Login) allows(rule hba.Rule, matches hba.Answer) bool {
	switch rule.Method {
	case "scram-sha-256", "reject":
		return true
	case "md5": // it uses SCRAM if the password is stored that way
		return l.Managed
	case "pam": // for a group of people
		return l.Managed && matches == hba.Maybe
	}
	return false
}
