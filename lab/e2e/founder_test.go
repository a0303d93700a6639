package e2e

import (
	"errors"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// The only initial server loses its data directory while the servers that joined later are down. It must wait for
// them rather than create a second Raft group.
func TestSoleInitialServerLosesData(t *testing.T) {
	rareCase(t, "hosts")

	mustRun(t, "system", "setting", "set", "servers.timeout", "6s")
	seeds := filepath.Join(testbed.dir, "dev-1", "servers.json")
	eventually(t, "dev-1 remembers the other servers", func() (bool, string) {
		text, _ := os.ReadFile(seeds) // may not exist yet
		return containsAll(string(text), []string{"127.0.0.2:7433", "127.0.0.3:7433"}), string(text)
	})
	for _, host := range []string{"dev-1", "dev-2", "dev-3", "dev-4"} {
		killHost(t, host)
	}
	path := filepath.Join(testbed.dir, "dev-1", "pgctl.toml")
	text, err := os.ReadFile(path)
	text = regexp.MustCompile(`servers = .*`).ReplaceAll(text, []byte(`servers = ["dev-1=127.0.0.1:7433"]`))
	err = errors.Join(err, os.WriteFile(path, text, 0o644), os.RemoveAll(filepath.Join(testbed.dir, "dev-1", "data")))
	if err != nil {
		t.Fatal(err)
	}
	mustRun(t, "dev", "start", "dev-1")
	waitForLog(t, "dev-1", "waiting for the existing Raft group")
	mustRun(t, "dev", "start", "dev-2")
	mustRun(t, "dev", "start", "dev-3")
	eventually(t, "dev-1 has the state of the existing group", func() (bool, string) {
		out, err := runCLI("", "system", "setting", "get", "servers.timeout", "--address", "127.0.0.1:7432")
		return err == nil && strings.Contains(out, "6s"), out
	})
}
