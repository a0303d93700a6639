package config

import (
	"net/netip"
	"strings"
	"testing"
)

func TestAdmits(t *testing.T) {
	attempt := Attempt{Role: "app", Database: "shop", Address: netip.MustParseAddr("10.2.0.7"), TLS: true}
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
		rules, err := Settings{HBA: strings.Split(lines, ";")}.Admission()
		if got := rules.Admits(attempt); err != nil || got != want {
			t.Errorf("%s: got %d, %v; want %d", lines, got, err, want)
		}
	}
}
