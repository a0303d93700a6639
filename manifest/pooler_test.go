package manifest

import (
	"strings"
	"testing"
)

func TestBadPoolerParameters(t *testing.T) {
	const head = `apiVersion: acid.zalan.do/v1
kind: postgresql
metadata: {name: shop}
spec:
  numberOfInstances: 3
  postgresql: {version: "15"}
  enableConnectionPooler: true
  pgctl:
    connectionPooler:
      parameters:
        `
	for entry, want := range map[string]string{
		"auth_file: /etc/shadow":          "is managed by pgctl",
		"so_reuseport: 1":                 "is managed by pgctl",
		"pool_mode: session":              "spec.connectionPooler.mode",
		"'%include /etc/shadow': 1":       "is not a parameter",
		"query_timeuot: 1":                "did you mean query_timeout?",
		"query_timeout: 5s":               "whole number of seconds",
		"min_pool_size: '09'":             "whole number of connections",
		"max_client_conn: 0":              "from 10 to",
		"log_stats: true":                 "one of 0, 1",
		"server_reset_query: drop role x": "one of DISCARD ALL",

		`ignore_startup_parameters: "a\nauth_type = any"`: "ignore_startup_parameters",
	} {
		_, err := Parse("shop.yaml", []byte(head+entry+"\n"), Options{})
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: error = %v, want %q", entry, err, want)
		}
	}
}

func TestDeclaredPoolLimitIsKept(t *testing.T) {
	derived := parseDurability(t, 2, "enableConnectionPooler: true")
	declared := parseDurability(t, 2, "enableConnectionPooler: true, connectionPooler: {maxDBConnections: 60}")
	checkRoundTrip(t, declared)
	if derived.Spec.Pooler.DeclaredLimit() != 0 || declared.Spec.Pooler.DeclaredLimit() != 60 {
		t.Errorf("got %+v and %+v", derived.Spec.Pooler, declared.Spec.Pooler)
	}
	if changes := Diff(derived, declared, nil); len(changes) != 1 {
		t.Errorf("changes: %+v", changes)
	}
}
