package foreign

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/postgres/pgtest"
)

const exampleConfig = `scope: old
scope: 15
name: db1
login: &login {username: dba, password: }
restapi: {listen: ":::8009", certfile: api.pem, verify_client: required}
postgresql:
  data_dir: data
  authentication: {superuser: {<<: *login}}
`

func write(t *testing.T, path, text string) {
	t.Helper()
	if err := os.WriteFile(path, []byte(text), 0o644); err != nil {
		t.Fatal(err)
	}
}

func TestConfigurationFromDirectoryAndEnvironment(t *testing.T) {
	dir := t.TempDir()
	write(t, filepath.Join(dir, "a.yml"), exampleConfig)
	write(t, filepath.Join(dir, "b.yaml"), "name: db2\npostgresql: {callbacks: {on_start: x}}\nctl: {certfile: c.pem}")
	write(t, filepath.Join(dir, "c.yml.in"), "name: @HOSTNAME@")
	p := Patroni{Process: Process{
		Dir: "/srv", Env: []string{"PATRONI_SUPERUSER_PASSWORD=sesame"},
		Args: withoutInterpreter([]string{"/usr/bin/python3", "-s", "/usr/bin/patroni", dir}),
	}}
	if err := p.load(); err != nil {
		t.Fatal(err)
	}

	host, port := p.API.Endpoint()
	got := fmt.Sprintln(p.Scope, p.Name, p.DataDir, p.Superuser, p.Password, p.Callbacks, host, port, p.API.ClientKey)
	if want := "15 db2 /srv/data dba sesame true :: 8009 c.pem\n"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
	if strings.Contains(fmt.Sprintf("%+v", p), "sesame") {
		t.Error("formatting a Patroni shows its password")
	}
}

func FuzzConfiguration(f *testing.F) {
	f.Add(exampleConfig, "1\n/data\n2\n5432\n..\n*\n")
	f.Add("&a {<<: *a, restapi: *a}", "")
	f.Fuzz(func(_ *testing.T, text, pidFile string) {
		p := Patroni{Process: Process{Args: []string{"patroni"}, Env: []string{"PATRONI_CONFIGURATION=" + text}}}
		_ = p.load()
		p.API.Endpoint()
		logins("/data", pidFile, []string{"postgres"}, &p)
	})
}

func TestConnect(t *testing.T) {
	s := pgtest.Start(t, pgtest.Options{TCP: true})
	postgres := User{Credential: pgtest.Credential(t)}
	s.SQL("create role dba superuser login password 'sesame'; create role app login password 'sesame'")
	s.Stop()
	if _, err := postgres.Connect(t.Context(), s.Data, nil, "postgres"); model.CodeOf(err) != model.CodeUnavailable {
		t.Errorf("connecting to a stopped server: %v", err)
	}
	write(t, filepath.Join(s.Data, "pg_hba.conf"), "local all all peer map=m\nhost all all all scram-sha-256\n")
	write(t, filepath.Join(s.Data, "pg_ident.conf"), "m /^(?!root$) postgres\n")
	s.Start()

	for name, c := range map[string]struct {
		patroni  *Patroni
		admitted bool
	}{
		"peer":           {nil, true},
		"password":       {&Patroni{Superuser: "dba", Password: "sesame"}, true},
		"wrong password": {&Patroni{Superuser: "dba", Password: "barley"}, false},
		"no superuser":   {&Patroni{Superuser: "app", Password: "sesame"}, false},
	} {
		conn, err := postgres.Connect(t.Context(), s.Data, c.patroni, "postgres")
		if (err == nil) != c.admitted {
			t.Errorf("%s: error = %v", name, err)
		}
		if err == nil {
			_ = conn.Close(t.Context())
		}
	}
}
