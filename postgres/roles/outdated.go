package roles

import (
	"context"

	"github.com/jackc/pgx/v5"

	"github.com/pgctl/pgctl/postgres/session"
)

// RemoveOutdatedPasswords removes the password of each role in s that could log in with a password that s does not
// give it, and returns a description of each change. It is for after a failed Apply: an extension that refuses a new
// password is not asked about a removal. conn must be a superuser's on the primary. It fails if a statement does.
func RemoveOutdatedPasswords(ctx context.Context, conn *pgx.Conn, s Spec) ([]string, error) {
	e, err := newEditor(ctx, conn)
	if err != nil {
		return nil, err
	}

	s, _ = e.withholdDeclared(s) // after a restore of the store, the data has the newer passwords
	for _, name := range sortedKeys(s.Users) {
		isOutdated := e.hasOutdatedPassword(name, s.Users[name], s.Passwords[name])
		if isOutdated && e.exec(ctx, "role "+name, "alter role "+session.Quote(name)+" password null") {
			e.roleChanged(name, "outdated password removed")
		}
	}
	return e.result()
}

// hasOutdatedPassword takes the declared flags and password of a role. An empty password leaves any password valid.
func (c *catalog) hasOutdatedPassword(name string, flags []string, password string) bool {
	current := c.roles[name]
	wanted, err := parseFlags(name, flags)
	if err != nil || current == nil || current.verifier == "" || !current.flags["LOGIN"] {
		return false
	}
	return !wanted["LOGIN"] || (password != "" && !matches(current.verifier, password))
}
