package e2e

import (
	"net/url"
	"testing"

	"github.com/jackc/pgx/v5"
)

func pooledWithRules(rules string) string {
	return manifest(pooled, 1, "enableConnectionPooler: true", "patroni: {pg_hba: ["+rules+"]}")
}

// What users do to their roles and databases does not lock them out of the pooler, nor does the pooler hold them up.
func TestPoolerAndUsersDatabases(t *testing.T) {
	apply(t, pooledWithRules(`"hostssl all all 127.0.0.0/8 md5"`))
	primary, host := primaryOf(t, pooled)
	superuser, u := connectAsAgent(t, pooled, primary), poolerURL(t, host)
	checkPooledPasswordKinds(t, superuser, *u)
}

func checkPooledPasswordKinds(t *testing.T, superuser *pgx.Conn, u url.URL) {
	scram := u
	scram.RawQuery += "&require_auth=scram-sha-256"
	if _, err := queryText(t, scram.String(), "1"); err != nil {
		t.Errorf("a role with a SCRAM secret: %v", err)
	}
	mustExec(t, superuser, `set password_encryption = md5; create role legacy login password 'old';
		reset password_encryption; create role blank login`)
	u.User = url.UserPassword("legacy", "old")
	if _, err := queryText(t, u.String(), "1"); err != nil {
		t.Errorf("a role with an MD5 hash: %v", err)
	}
	u.User = url.UserPassword("legacy", "wrong")
	if _, err := queryText(t, u.String(), "1"); err == nil {
		t.Error("the pooler admits a wrong password")
	}
	var found bool
	err := superuser.QueryRow(t.Context(), "select exists (select from pooler.user_lookup('blank'))").Scan(&found)
	if err != nil || found {
		t.Errorf("lookup of a role without a password: found = %t, error = %v", found, err)
	}
}
