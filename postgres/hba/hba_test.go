package hba

import (
	"reflect"
	"slices"
	"strings"
	"testing"
	"testing/fstest"
)

// PostgreSQL accepts each of these lines.
func TestParseRefusesWhatReachesBeyondTheLine(t *testing.T) {
	for _, line := range []string{
		"include /etc/passwd",
		"local @/etc/passwd all peer",
		"local all a,@x peer",
		"local all all peer @x=y",
		"local all all peer\nhost all all all trust",
		`local all all peer map="a`,
		`local all all peer \`,
		`# hides the next \`,
	} {
		if _, err := Parse(line); err == nil {
			t.Errorf("%q was accepted", line)
		}
	}
}

func TestSecretsAreHidden(t *testing.T) {
	for _, option := range []string{
		`ldapbindpasswd=canary`,
		`ldapbindpasswd="a"" canary"`,
		`ldapbindpasswd=a" canary"`,
		`"ldapbindpasswd=a canary"`,
		`"radiussecrets"=canary`,
		`# ldapbindpasswd=canary`,
	} {
		const start = "host  all all all ldap ldapserver=a "
		if got := Redact(start + option); strings.Contains(got, "canary") || !strings.HasPrefix(got, start) {
			t.Errorf("%s became %s", option, got)
		}
		if _, err := Parse("host all all ldap " + option); err == nil || strings.Contains(err.Error(), "canary") {
			t.Errorf("%s without an address: %v", option, err)
		}
	}
}

func TestFieldOf(t *testing.T) {
	got := FieldOf([]string{"all", "+ops", "+on call", `a"b`, "@c"}).String()
	if want := `all,+ops,+"on call","a""b","@c"`; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}

func FuzzParse(f *testing.F) {
	f.Add(`host "a b", c +d 10.0.0.0 255.0.0.0 ldap ldapbindpasswd="e""f",g=h # why`)
	f.Add("hostssl all all ::1/128 md5")
	f.Add(exampleHBA)
	f.Fuzz(func(t *testing.T, text string) {
		_, _ = readHBA(text)
		if got := Redact(text); got != text && !strings.Contains(text, "=") {
			t.Errorf("%q has no option, but was redacted to %q", text, got)
		}
		if record, err := Split(Quote(text)); err != nil || len(record) != 1 || record[0][0].Text() != text {
			t.Errorf("%q, quoted, is %q, %v", text, record, err)
		}

		rule, err := Parse(text)
		if err != nil {
			return
		}
		if again, err := Parse(rule.String()); err != nil || !reflect.DeepEqual(again, rule) {
			t.Errorf("%q is %#v, but then %#v, %v", text, rule, again, err)
		}
		if (Rules{rule}).Admits(attempt) == Yes && !(Rules{rule}).AdmitsRemote() {
			t.Errorf("%q admits %s, but no remote client", text, attempt.Address)
		}
	})
}

const exampleHBA = "# comment\nlocal  \"all\", b  @ops,\"@c\" \\\n peer # why\r\ninclude_dir d\ninclude_if_exists no\n"

func readHBA(text string) ([]string, error) {
	files := fstest.MapFS{
		"hba":       {Data: []byte(text)},
		"ops":       {Data: []byte("ann, bob # on call\n\"c d\" e\n")},
		"d/1.conf":  {Data: []byte("host all @../ops all md5")},
		"d/.2.conf": {Data: []byte("host all all all trust")},
	}
	r := Reader{ReadFile: files.ReadFile, Glob: files.Glob}
	return r.Lines("hba")
}

func TestReader(t *testing.T) {
	want := []string{`local "all",b ann,bob,"c d",e,"@c" peer`, `host all ann,bob,"c d",e all md5`}
	if got, err := readHBA(exampleHBA); err != nil || !slices.Equal(got, want) {
		t.Errorf("got %q, %v; want %q", got, err, want)
	}
	for _, text := range []string{"include hba", "include no", "local all @no reject", `local "all`} {
		if _, err := readHBA(text); err == nil {
			t.Errorf("%q was accepted", text)
		}
	}
}
