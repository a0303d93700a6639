package hba

import (
	"net/netip"
	"strings"
	"testing"
)

var attempt = Attempt{Role: "app", Database: "shop", Address: netip.MustParseAddr("10.2.0.7"), TLS: true}

func mustParse(t *testing.T, line string) Rule {
	t.Helper()
	rule, err := Parse(line)
	if err != nil {
		t.Fatalf("%s: %v", line, err)
	}
	return rule
}

func TestAdmits(t *testing.T) {
	for lines, want := range map[string]Answer{
		"# comment;host all all all md5":                  Yes,
		"local all all trust":                             No,
		"hostnossl all all all md5":                       No,
		"hostgssenc all all all gss":                      No,
		"hostssl all all ::/0 md5":                        No,
		"hostssl all all 10.2.0.0/24 md5":                 Yes,
		"host all all 10.2.0.0 255.255.0.0 md5":           Yes,
		"host all all 10.3.0.0 255.255.0.0 md5":           No,
		`host other, "shop" bi,app all md5`:               Yes,
		`host "other,shop" all all md5`:                   No,
		`host "all" all all md5`:                          No,
		"host sameuser,replication all all md5":           No,
		"host all app all reject;host all all all md5":    No,
		"host all app all md5;host all all all reject":    Yes,
		"host all +app all md5":                           Yes,
		"host all +staff all md5":                         Maybe,
		"host all /^a all md5":                            Maybe,
		"host all all .example.com md5":                   Maybe,
		"host all +staff all pam;host all all all md5":    Yes,
		"host all +staff all reject;host all all all md5": Maybe,
		"host all +staff all reject":                      No,
	} {
		var rules Rules
		for line := range strings.SplitSeq(lines, ";") {
			rules = append(rules, mustParse(t, line))
		}
		if got := rules.Admits(attempt); got != want {
			t.Errorf("%s: got %d, want %d", lines, got, want)
		}
	}
}

func TestAdmitsRemote(t *testing.T) {
	for line, want := range map[string]bool{
		"host a, b all 127.0.0.1/32 md5":                false,
		"host all all 10.0.0.0/8 md5 # reject the rest": true,
		`host "a b" all ::1/128 md5`:                    false,
		"host all all 127.0.0.1 255.0.0.0 md5":          false,
		"host all all 127.0.0.1/0 md5":                  true,
		"host all all samehost md5":                     false,
		"host replication all all md5":                  false,
		`host "replication" all all md5`:                true,
		`host all all all "reject"`:                     false,
		"local all all md5":                             false,
		"# host all all all md5":                        false,
	} {
		if got := (Rules{mustParse(t, line)}).AdmitsRemote(); got != want {
			t.Errorf("%s: got %t", line, got)
		}
	}
}

func TestEarlierRejectionHidesARule(t *testing.T) {
	later := mustParse(t, "hostssl a,b app 10.1.0.0/16 md5")
	for earlier, want := range map[string]bool{
		"host all all all reject":                  false,
		"hostssl b,c,a app 10.0.0.0/8 reject":      false,
		"host all all 10.1.0.0 255.255.0.0 reject": false,
		"host all all 10.1.0.0/17 reject":          true,
		"host all all 10.2.0.0/16 reject":          true,
		"host all all ::/0 reject":                 true,
		"hostnossl all all all reject":             true,
		"host a all all reject":                    true,
		`host all "all" all reject`:                true,
		"local all all reject":                     true,
	} {
		if got := (Rules{mustParse(t, earlier), later}).AdmitsRemote(); got != want {
			t.Errorf("after %s: got %t", earlier, got)
		}
	}
}
