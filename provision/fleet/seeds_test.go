package fleet

import (
	"encoding/json"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/provision/config"
	"github.com/pgctl/pgctl/provision/contexts"
	"github.com/pgctl/pgctl/provision/host"
)

var currentServers = []api.Server{{Name: "db-1", Address: "10.0.0.1:7433"}, {Name: "db-8", Address: "10.0.0.8:7433"}}

func TestNewHostLearnsCurrentServers(t *testing.T) {
	start := []host.Step{{Kind: host.StartUnit, Unit: host.DaemonUnit}}
	added := &target{facts: &host.Facts{}, steps: start}
	running := &target{facts: &host.Facts{Units: map[string]host.Unit{host.DaemonUnit: {Active: true}}}, steps: start}
	(&installer{fleet: &fleet{targets: []*target{added, running}}}).addSeeds(currentServers)
	if len(added.steps) != 2 || added.steps[0].File == nil || len(running.steps) != 1 {
		t.Fatalf("steps of the new host: %v; of the running one: %v", added.steps, running.steps)
	}
	var seeds config.Seeds
	file := added.steps[0].File
	daemon := config.Daemon{TLS: config.TLS{Cert: host.CertificatePath}}
	if err := json.Unmarshal(file.Text, &seeds); err != nil || !slices.Contains(daemon.SeedFiles(), file.Path) ||
		!slices.Contains(seeds.Raft, "10.0.0.8:7433") || !slices.Contains(seeds.Gossip, "10.0.0.8:7434") {
		t.Errorf("%s: %s, %v", file.Path, file.Text, err)
	}
}

func TestContextLearnsCurrentServers(t *testing.T) {
	dir := t.TempDir()
	t.Setenv("XDG_CONFIG_HOME", dir)
	path := filepath.Join(dir, "pgctl", "config.toml")
	if err := os.Mkdir(filepath.Dir(path), 0o700); err != nil {
		t.Fatal(err)
	}
	if _, err := contexts.Add(path, "shop", contexts.Context{Addresses: []string{"10.0.0.1:7432"}}); err != nil {
		t.Fatal(err)
	}
	if err := (&installation{Name: "shop"}).addContextAddresses(currentServers); err != nil {
		t.Fatal(err)
	}
	got, err := contexts.Load(path, "shop", true)
	if want := []string{"10.0.0.1:7432", "10.0.0.8:7432"}; err != nil || !slices.Equal(got.Addresses, want) {
		t.Errorf("got %v, %v; want %v", got.Addresses, err, want)
	}
}
