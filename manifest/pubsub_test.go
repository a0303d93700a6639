package manifest

import (
	"fmt"
	"strings"
	"testing"
)

func TestPubSubProblems(t *testing.T) {
	const head = "apiVersion: acid.zalan.do/v1\nkind: postgresql\nmetadata: {name: shop}\nspec:\n  teamId: acme\n" +
		"  numberOfInstances: 1\n  volume: {size: 1Gi}\n  postgresql: {version: '17'}\n  pgctl:\n    "
	const subscription = "subscriptions: {s: {database: postgres, publication: p"
	for section, want := range map[string]string{
		"publications: {p: {database: postgres, tables: [t]}}":       "needs logical decoding",
		"publications: {pgctl_p: {database: postgres, tables: [t]}}": "reserved",
		"publications: {p: {database: other, tables: [t]}}":          "publications.p.database",
		"publications: {p: {database: postgres, tables: [a.b.c]}}":   "not a valid name",
		subscription + "}}":                                       "needs either cluster",
		subscription + ", cluster: a, host: b}}":                  "cluster excludes",
		subscription + ", secret: a, host: 'b password=canary'}}": "names or IP addresses",
	} {
		_, err := Parse("shop.yaml", []byte(head+section), Options{})
		if got := fmt.Sprint(err); !strings.Contains(got, want) || strings.Contains(got, "canary") {
			t.Errorf("%s: got %s, want %s", section, got, want)
		}
	}
}
