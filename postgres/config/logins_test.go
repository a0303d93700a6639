package config

import (
	"strings"
	"testing"
)

func TestCheckIdent(t *testing.T) {
	for line, valid := range map[string]bool{
		`people alice app # why`:       true,
		`people "CN=a b,O=c" app`:      true,
		`mail /^(.*)@example\.org$ \1`: true,
		`# a comment`:                  true,
		`pgctl postgres pgctl`:         false,
		`pg"ctl" postgres pgctl`:       false,
		`,pgctl postgres pgctl`:        false,
		`@maps postgres pgctl`:         false,
		`include more.conf`:            false,
		`people alice app\`:            false,
		`people "alice app`:            false,
		"#\npgctl postgres pgctl":      false,
	} {
		if err := CheckIdent(line); (err == nil) != valid {
			t.Errorf("%q: %v", line, err)
		}
	}
}

func TestLDAPPasswordCompletesOnlyLinesThatLackIt(t *testing.T) {
	withLDAPPassword := func(line string) string {
		lines, err := Settings{HBA: []string{line}, LDAPPassword: true}.userLines(nil)
		if err != nil {
			t.Fatal(err)
		}
		return lines[0]
	}

	const search = `host all all all ldap ldapbasedn="dc=x" ldapbinddn="cn=a b,dc=x"`
	if got := withLDAPPassword(search + " # why"); got != search+" @"+LDAPFile {
		t.Errorf("got %s", got)
	}
	for _, line := range []string{search + " ldapbindpasswd=own", "host all all all ldap ldapprefix=cn=", "# " + search} {
		if got := withLDAPPassword(line); got != line {
			t.Errorf("got %s", got)
		}
	}
}

func TestLDAPOption(t *testing.T) {
	const option = `"ldapbindpasswd=a b"` + "\n"
	options := map[string]string{"a b": option, "a b\n": option, "a b\r\n": option, "a\nb": "", "\n": ""}
	for password, want := range options {
		if got, err := LDAPOption(password); got != want || (err != nil) != (want == "") {
			t.Errorf("%q: got %q (%v), want %q", password, got, err, want)
		}
	}
}

func TestRulesOnTrialAdmitNobody(t *testing.T) {
	const line = "host all all all md5"
	text, err := Settings{HBA: []string{line}, TryRules: true}.hba()
	if want := "local all,replication all reject\nhost all,replication all all reject\n" + line + "\n"; err != nil ||
		!strings.HasSuffix(text, want) || strings.Count(text, line) != 1 {
		t.Errorf("got %v and\n%s", err, text)
	}
}
