package redact

import (
	"strings"
	"testing"
)

func TestTextHidesSecrets(t *testing.T) {
	for _, text := range []string{
		`alter role app password 'canary'`,
		`parameter "ext.api_key" changed to "canary"`,
		`parameter "ext.url" changed to "postgres://app:canary@db"`,
		`invalid value for parameter "ext.Token": "canary"`,
		`ALTER SYSTEM SET ext.jwt_secret TO 'canary'`,
		`set local "ext.api_key" = 'canary'`,
		`select set_config('ext.api_key', 'canary', false)`,
		`Connection matched pg_hba.conf line 9: "host all all all ldap ldapbindpasswd=canary"`,
		`Connection matched pg_hba.conf line 9: "host all all all radius radiussecrets="canary""`,
	} {
		if got := Text(text); strings.Contains(got, "canary") || !strings.HasSuffix(got, Ellipsis) {
			t.Errorf("Text(%q) = %q", text, got)
		}
	}
}

func TestTextKeepsTheRest(t *testing.T) {
	for _, text := range []string{
		`parameter "work_mem" changed to "8MB"`,
		`parameter "ext.api_key" cannot be changed without restarting the server`,
		`password authentication failed for user "app"`,
		`update sessions set token = $1 where id = $2`,
	} {
		if got := Text(text); got != text {
			t.Errorf("Text(%q) = %q", text, got)
		}
	}
}

func TestParameter(t *testing.T) {
	for _, c := range []struct{ name, value, want string }{
		{"ext.API_key", "canary", Hidden},
		{"ext.api_key", "", ""},
		{"ext.url", "postgres://app:canary@db", Hidden},
		{"ext.url", "host=db password=canary", Hidden},
		{"ext.url", "postgres://db:5432/app", "postgres://db:5432/app"},
	} {
		if got := Parameter(c.name, c.value); got != c.want {
			t.Errorf("Parameter(%q, %q) = %q, want %q", c.name, c.value, got, c.want)
		}
	}
}
