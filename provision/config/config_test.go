package config

import (
	"errors"
	"os"
	"path/filepath"
	"reflect"
	"regexp"
	"strings"
	"testing"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/packaging"
)

// example returns the packaged pgctl.toml.
func example(t testing.TB) string {
	t.Helper()
	text, err := packaging.Files.ReadFile("pgctl.toml")
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

// The packaged example must list every key with its default value.
func TestExampleMatchesDefaults(t *testing.T) {
	text := example(t)
	got, err := parse("pgctl.toml", []byte(text))
	if err != nil {
		t.Fatal(err)
	}
	if want := Default(); !reflect.DeepEqual(got, want) {
		t.Errorf("example\n%+v\ndefaults\n%+v", got, want)
	}
	for _, key := range tomlKeys(reflect.TypeFor[Daemon](), "", nil) {
		name := key[strings.LastIndex(key, ".")+1:]
		if !regexp.MustCompile(`(?m)^(` + name + ` = |\[` + name + `\]$)`).MatchString(text) {
			t.Errorf("the example does not show %s", key)
		}
	}
}

// load writes a configuration and loads it.
func load(t *testing.T, text string) (Daemon, error) {
	t.Helper()
	path := filepath.Join(t.TempDir(), "pgctl.toml")
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	return Load(path)
}

const validServer = `
name = "db1"
address = "10.0.0.11"
[cluster]
server = true
servers = ["db1=10.0.0.11:7433", "db2=10.0.0.12:7433", "db3=10.0.0.13:7433"]
`

func TestLoad(t *testing.T) {
	got, err := load(t, validServer+"[listen]\ndiscovery = \":7436\"\nraft = \"10.9.9.9:7433\"")
	if err != nil {
		t.Fatal(err)
	}
	want := Listen{
		API: "10.0.0.11:7432", Raft: "10.9.9.9:7433", Gossip: "10.0.0.11:7434", Heartbeat: "10.0.0.11:7435",
		Discovery: "10.0.0.11:7436", DNS: "10.0.0.11:7453",
	}
	if got.Listen != want {
		t.Errorf("%+v", got.Listen)
	}
	voters, err := got.Voters()
	if err != nil || len(voters) != 3 || voters[2] != (Voter{Name: "db3", Address: "10.0.0.13:7433"}) {
		t.Errorf("%v %v", voters, err)
	}
	if _, err := load(t, "name = \"a\"\naddress = \"fd00::1\"\n[cluster]\njoin = [\"[fd00::2]:7434\"]"); err != nil {
		t.Errorf("an agent with IPv6: %v", err)
	}
	_, err = load(t, "name = \"c\"\naddress = \"10.0.0.3\"\n"+
		"[cluster]\nservers = [\"a=10.0.0.1:7433\", \"b=10.0.0.2:7433\"]")
	if err != nil {
		t.Errorf("an agent must accept an even number of servers: %v", err)
	}
	unnamed, err := load(t, "address = \"10.0.0.1\"\n[cluster]\njoin = [\"10.0.0.2:7434\"]")
	if host, _ := os.Hostname(); err == nil && !strings.HasPrefix(host, unnamed.Name) {
		t.Errorf("the name is %q on host %q", unnamed.Name, host)
	}
}

func TestLoadLocalOverrides(t *testing.T) {
	path := filepath.Join(t.TempDir(), "pgctl.toml")
	local := filepath.Join(filepath.Dir(path), localFile)
	for text, wantErr := range map[string]string{
		"[listen]\ndiscovery = \":7436\"\n": "",
		"discovery = 7436\n":                localFile,
	} {
		err := errors.Join(os.WriteFile(path, []byte(validServer), 0o600), os.WriteFile(local, []byte(text), 0o600))
		if err != nil {
			t.Fatal(err)
		}
		c, err := Load(path)
		switch {
		case wantErr != "" && (err == nil || !strings.Contains(err.Error(), wantErr)):
			t.Errorf("%q: %v", text, err)
		case wantErr == "" && (err != nil || c.Name != "db1" || !strings.HasSuffix(c.Listen.Discovery, ":7436")):
			t.Errorf("%q: %+v, %v", text, c, err)
		}
	}
}

func TestLoadErrors(t *testing.T) {
	edit := func(old, with string) string { return strings.Replace(validServer, old, with, 1) }
	for _, c := range []struct{ name, text, field, has string }{
		{"syntax", "name = ", "name", "line 1"},
		{"unknown key", "adress = \"10.0.0.1\"", "adress", "did you mean address?"},
		{"unknown key below", "[cluster]\njion = []", "cluster.jion", "did you mean cluster.join?"},
		{"unknown table", "[tsl]\nca = \"/x\"", "tsl", "did you mean tls?"},
		{"key twice", "name = \"a\"\nname = \"b\"", "name", "line 2"},
		{"type", "[cluster]\nserver = \"yes\"", "cluster.server", "line 2: must be boolean, not string"},
		{"name", edit(`"db1"`, `"DB_1"`), "name", "not a valid host name"},
		{"path in the name", edit(`"db1"`, `"../db1"`), "name", "not a valid host name"},
		{"no address", edit(`address = "10.0.0.11"`, ""), "address", "not the IP address"},
		{"every address", edit(`"10.0.0.11"`, `"0.0.0.0"`), "address", "not the IP address"},
		{"relative data_dir", "data_dir = \"data\"" + validServer, "data_dir", "not an absolute path"},
		{
			"long socket_dir", "socket_dir = \"/" + strings.Repeat("x", 80) + "\"" + validServer,
			"socket_dir", "too long",
		},
		{"no PostgreSQL", "postgres_paths = []" + validServer, "postgres_paths", "at least one"},
		{"no data center", "data_center = \"\"" + validServer, "data_center", "empty"},
		{"guard", "guard = \"yes\"" + validServer, "guard", "not one of off, auto, required"},
		{"watchdog", "watchdog = \"on\"" + validServer, "watchdog", "not one of off, auto, required"},
		{"watchdog without guard", "guard = \"off\"\nwatchdog = \"auto\"" + validServer, "watchdog", "guard is off"},
		{
			"watchdog device", "watchdog = \"auto\"\nwatchdog_device = \"dog\"" + validServer,
			"watchdog_device", "not an absolute path",
		},
		{"log level", validServer + "[log]\nlevel = \"loud\"", "log.level", "not one of debug"},
		{"log format", validServer + "[log]\nformat = \"xml\"", "log.format", "not one of text"},
		{"no port", validServer + "[listen]\napi = \"10.0.0.1\"", "listen.api", "host:port"},
		{"port", validServer + "[listen]\napi = \":70000\"", "listen.api", "between 1 and 65535"},
		{"host for an IP", validServer + "[listen]\napi = \"db1:7432\"", "listen.api", "not an IP address"},
		{"one port twice", validServer + "[listen]\napi = \":7433\"", "listen.raft", "already used by listen.api"},
		{
			"heartbeats on gossip", validServer + "[listen]\nheartbeat = \":7434\"",
			"listen.heartbeat", "already used by listen.gossip",
		},
		{"list twice", edit("server = true", "server = false\nservers = []\n#"), "cluster.servers", ""},
		{"agent alone", "name = \"a\"\naddress = \"10.0.0.1\"", "cluster.join", "no daemon to join"},
		{
			"server alone", "name = \"a\"\naddress = \"10.0.0.1\"\n[cluster]\nserver = true",
			"cluster.servers", "including this one",
		},
		{"not among the servers", edit(`"db1"`, `"db9"`), "cluster.servers", "is not among db1, db2, db3"},
		{"agent among the servers", edit("server = true", "server = false"), "cluster.server", "server is false"},
		{"two servers", edit(`, "db3=10.0.0.13:7433"`, ""), "cluster.servers", "2 servers"},
		{"server twice", edit("db3=", "db2="), "cluster.servers[2]", "already in the list"},
		{"server without a name", edit("db3=", ""), "cluster.servers[2]", "not of the form"},
		{"join without a port", validServer + "join = [\"10.0.0.1\"]", "cluster.join[0]", "not an address"},
		{"no secret key", validServer + "secret_key_file = \"\"", "cluster.secret_key_file", "not an absolute path"},
	} {
		_, err := load(t, c.text)
		e, ok := errors.AsType[*model.Error](err)
		if !ok || e.Code != model.CodeInvalid || e.Field != c.field || !strings.Contains(e.Error(), c.has) ||
			!strings.Contains(e.Message, "pgctl.toml") {
			t.Errorf("%s: %#v", c.name, err)
		}
	}
	if _, err := Load(filepath.Join(t.TempDir(), "none")); !strings.Contains(err.Error(), "commented example") {
		t.Errorf("no file: %v", err)
	}
}

// FuzzDaemonConfig checks that any input yields either a usable configuration or a CodeInvalid error.
func FuzzDaemonConfig(f *testing.F) {
	f.Add(example(f))
	f.Add(validServer)
	f.Add("[cluster]\nservers = [\"=:\"]")
	f.Add("[labels]\na = 1")
	f.Fuzz(func(t *testing.T, text string) {
		cfg, err := parse("pgctl.toml", []byte(text))
		if err == nil {
			err = cfg.complete()
		}
		if err != nil {
			if e, ok := errors.AsType[*model.Error](err); !ok || e.Code != model.CodeInvalid || e.Message == "" {
				t.Fatalf("got %v, want a CodeInvalid error with a message", err)
			}
			return
		}
		if _, err := cfg.Voters(); err != nil || cfg.Listen.API == "" {
			t.Fatalf("accepted, but %v in %+v", err, cfg)
		}
	})
}
