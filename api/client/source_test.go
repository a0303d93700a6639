package client_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/pgctl/pgctl/api/client"
)

func TestParseSource(t *testing.T) {
	for _, name := range []string{"PGSSLMODE", "PGSSLROOTCERT", "PGPORT", "PGSERVICE"} {
		t.Setenv(name, "")
	}
	t.Setenv("PGPASSWORD", "from-env")
	for dsn, want := range map[string]string{
		"postgres://dba@a,b":                         "a,b 5432 map[password:from-env username:dba]",
		"postgres://dba@a:1,[::1]:2?sslmode=require": "a,::1 1,2 map[password:from-env sslmode:require username:dba]",
		"host=a user=dba sslmode = 'disable'":        "a 5432 map[password:from-env sslmode:disable username:dba]",
		"host=a user=dba channel_binding=require":    "map[channel_binding:require password:from-env username:dba]",
		"postgres://dba:hunter2@a":                   "must not contain a password",
		"postgres://dba@a?password=hunter2":          "must not contain a password",
		"host=a password=hunter2":                    "must not contain a password",
		"host=/run/postgresql":                       "must name a host",
		"hunter2":                                    "not a valid connection string",
	} {
		source, credentials, err := client.ParseSource(dsn)
		got := fmt.Sprint(source.Hosts, " ", source.Ports, " ", credentials)
		if err != nil {
			got = err.Error()
		}
		if !strings.Contains(got, want) || strings.Contains(got, "hunter2") {
			t.Errorf("%s: got %q, want %q", dsn, got, want)
		}
	}
}
