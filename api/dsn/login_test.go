package dsn_test

import (
	"strings"
	"testing"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/api/dsn"
)

func TestUsesSCRAM(t *testing.T) {
	const scram = "; hostssl all all all scram-sha-256"
	for rules, want := range map[string]struct{ managed, other bool }{
		"":                                       {true, false},
		"local all all trust" + scram:            {true, true},
		"hostnossl all all all trust" + scram:    {true, true},
		"host replication all all trust" + scram: {true, true},
		"hostssl all carol all ldap" + scram:     {true, true},
		"host all all all md5":                   {true, false},
		"hostssl all +people all pam" + scram:    {true, false},
		"hostssl all app all pam" + scram:        {false, false},
		"hostssl all +staff all ldap" + scram:    {false, false},
		"hostssl all all ::1/128 cert" + scram:   {false, false},

		"host shop app all scram-sha-256; host all all all password":     {true, true},
		"host shop app ::1/128 scram-sha-256; host all all all password": {false, false},
	} {
		login := dsn.Login{Target: api.Target{User: "app", Database: "shop"}, Tokens: true}
		if rules != "" {
			login.HBA = strings.Split(rules, "; ")
		}
		other := login.UsesSCRAM()
		login.Managed = true
		if managed := login.UsesSCRAM(); managed != want.managed || other != want.other {
			t.Errorf("%q: got %t for a managed role and %t for another, want %+v", rules, managed, other, want)
		}
	}
}

func TestStrongestProof(t *testing.T) {
	const binding, scram = "&channel_binding=require", "&require_auth=scram-sha-256"
	for driver, want := range map[api.Driver]struct{ direct, pooled string }{
		api.DriverLibpq:        {binding, ""},
		api.DriverJDBC:         {"&channelBinding=require", ""},
		api.DriverPgx:          {binding, scram},
		api.DriverPostgresJS:   {binding, scram},
		api.DriverAsyncpg:      {},
		api.DriverNodePostgres: {},
	} {
		for pooler, added := range map[bool]string{false: want.direct, true: want.pooled} {
			request := api.DSNRequest{Driver: driver, Pooler: pooler}
			without, _ := dsn.Build(dsn.Addresses{Hosts: hosts}, request)
			got, err := dsn.Build(dsn.Addresses{Hosts: hosts, SCRAM: true}, request)
			if err != nil || got.DSN != strings.Replace(without.DSN, "sslmode=require", "sslmode=require"+added, 1) {
				t.Errorf("%+v: got %s, %v; want it to add %q", request, got.DSN, err, added)
			}
		}
	}
}

// pgjdbc 42.5.5 gives its password to a server without channel binding, whatever the URL says.
func TestJDBCNeedsTheCA(t *testing.T) {
	request := api.DSNRequest{Driver: api.DriverJDBC}
	got, err := dsn.Build(dsn.Addresses{Hosts: hosts, SCRAM: true}, request)
	if err != nil || got.ChannelBinding || len(dsn.ProofWarnings(request, got)) == 0 {
		t.Errorf("without a CA, %+v (%v) counts as a string that verifies the server", got, err)
	}
}
