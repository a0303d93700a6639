package pooler

import (
	"context"
	"maps"
	"testing"
	"time"

	"github.com/jackc/pgx/v5/pgproto3"

	"github.com/pgctl/pgctl/internal/testport"
	"github.com/pgctl/pgctl/internal/testscope"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/postgres/pgtest"
	"github.com/pgctl/pgctl/provision/pki"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// startPgBouncer runs a pooler without a PostgreSQL behind it.
func startPgBouncer(t *testing.T) (Process, Config) {
	t.Helper()
	testscope.NeedsServer(t)
	if Binary() == "" {
		t.Skip("PgBouncer is not installed; see scripts/install-test-deps")
	}

	ca, err := pki.NewCA("test", time.Now())
	must(t, err)
	cert, key, err := ca.PEM()
	must(t, err)

	p := Process{Host: Host{RunDir: pgtest.TempDir(t), OSUser: "postgres"}, Port: testport.Reserve(t)}
	c := Config{
		ServerProof: model.ProofAddress,
		Spec:        model.Pooler{Mode: model.PoolTransaction, User: "pooler", Schema: "pooler"},
		Version:     Version(t.Context()), Listen: "127.0.0.1", ServerHost: "127.0.0.1", ServerPort: 1,
	}
	_, err = p.WriteSecrets(Secrets{User: "pooler", Password: "secret", Cert: cert, Key: key, CA: cert})
	must(t, err)
	_, err = p.WriteConfig(c)
	must(t, err)
	t.Cleanup(func() { must(t, p.Stop(context.Background())) })
	must(t, p.Start(t.Context(), "test", model.Resources{}))
	return p, c
}

// PgBouncer takes every settable parameter in a reload, and forgets it in the next. Bad ones never reach it.
func TestParameters(t *testing.T) {
	p, c := startPgBouncer(t)
	reload := func(parameters map[string]string) map[string]string {
		c.Spec.Parameters = parameters
		_, err := p.WriteConfig(c)
		must(t, err)

		shown := map[string]string{}
		must(t, p.withConsole(t.Context(), func(session console) error {
			must(t, p.Reload(t.Context()))
			rows, err := session.exchange(&pgproto3.Query{String: "SHOW CONFIG"})
			for _, row := range rows {
				shown[row["key"]] = row["value"]
			}
			return err
		}))
		return shown
	}
	defaults := reload(nil)

	changed := map[string]string{}
	for name, r := range settable {
		for _, value := range []string{"0", "1", "77", "7777", "RESET ALL", "tlsv1.3", "options, search_path"} {
			if r.accepts(value) && value != defaults[name] {
				changed[name] = value
			}
		}
	}
	shown := reload(changed)
	changed["ignore_startup_parameters"] = "extra_float_digits,options, search_path"
	for name := range settable {
		got, exists := shown[name]
		if got != changed[name] && (exists || name != "max_prepared_statements") {
			t.Errorf("%s = %q, want %q", name, got, changed[name])
		}
	}

	bad := map[string]string{"auth_type": "any", "unknown": "1", "query_timeout": "soon"}
	if shown := reload(bad); !maps.Equal(shown, defaults) {
		t.Errorf("configuration = %v, want %v", shown, defaults)
	}
	must(t, p.Stop(t.Context()))
	must(t, p.Start(t.Context(), "test", model.Resources{}))
}
