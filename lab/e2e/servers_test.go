package e2e

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/pgctl/pgctl/node/api"
)

// aloneVariable says that a scenario has a playground for itself: one that loses most of its servers, say.
const aloneVariable = "PGCTL_E2E_ALONE"

// alone plays a scenario in a playground and a network of its own; false in there.
func alone(t *testing.T) bool {
	t.Helper()
	if os.Getenv(aloneVariable) != "" {
		return false
	}
	if !canBeApart() {
		t.Skip("needs the right to make a network namespace")
	}
	lane := apart(os.Args[0], "-test.run=^"+t.Name()+"$", "-test.v")
	lane.Env = append(os.Environ(), binaryVariable+"="+world.binary, aloneVariable+"=yes", begunVariable+"=")
	out, err := lane.CombinedOutput()
	if t.Logf("%s", out); err != nil {
		t.Fatal(err)
	}
	return true
}

// servers waits until these daemons are the servers, with a vote each and a leader.
func servers(t *testing.T, story string, names ...string) {
	t.Helper()
	eventually(t, story, func() (bool, string) {
		var have []string
		led := false
		out := get[api.Servers](t, "servers")
		for _, s := range out.Servers {
			if s.Role != "joining" {
				have = append(have, s.Name)
			}
			led = led || s.Role == "leader"
		}
		slices.Sort(have)
		return led && slices.Equal(have, names), fmt.Sprintf("%+v", out)
	})
}

// A server is lost, and another host takes its place: so the next loss is borne. Then two are lost at once; the one that is
// left goes on when somebody says so, the lost ones come back and find that their group is over. An application writes
// all the time, and its rows are there at the end.
func TestServersAreLost(t *testing.T) {
	if alone(t) {
		return
	}
	do(t, "settings", "set", "servers.patience", "6s")
	apply(t, manifest("edge", 2, "pgctl: {placement: {dataCenters: [a]}}")) // dev-1 and dev-4
	well(t, "edge", 1)
	for _, i := range get[api.ClusterDetail](t, "show", "edge").Instances {
		if now, _ := leader(t, "edge"); i.Host == "dev-1" && i.Name != now {
			do(t, "switchover", "edge", "--to", i.Name, "--wait")
		}
	}
	leads, _ := leader(t, "edge")
	w := write(t, "edge")
	kill(t, "dev-2")
	servers(t, "another host takes the place of dev-2", "dev-1", "dev-3", "dev-4")
	key := filepath.Join(world.dir, "dev-4/data/secret.key")
	if info, err := os.Stat(key); err != nil || info.Mode().Perm() != 0o600 {
		t.Errorf("the new server's key for secrets: %v, %v", info, err)
	}
	kill(t, "dev-3")
	do(t, "settings", "set", "after", "two losses")
	more(t, w)
	if out := refused(t, "", "raft", "recover", "dev-1", "--yes", "--lost", "dev-3", "--lost", "dev-4"); !strings.Contains(out, "form a majority") {
		t.Errorf("a recovery is not needed yet: %s", out)
	}

	kill(t, "dev-4")
	eventually(t, "status says that nothing fails over", func() (bool, string) {
		out, err := try("", "status")
		return err != nil && strings.Contains(out, "1 of 3 are reachable"), out
	})
	if out := refused(t, "", "raft", "recover", "dev-1", "--yes"); !strings.Contains(out, "permanently remove dev-3, dev-4") {
		t.Errorf("nobody was given up by name: %s", out)
	}
	do(t, "raft", "recover", "dev-1", "--yes", "--lost", "dev-3", "--lost", "dev-4")
	servers(t, "dev-1 goes on alone", "dev-1")
	if out := do(t, "settings", "get", "after"); !strings.Contains(out, "two losses") {
		t.Errorf("the survivor's state lacks something: %s", out)
	}
	if out := do(t, "events"); !strings.Contains(out, "unknown until its running primary confirms it") {
		t.Errorf("no event tells of the recovery: %s", out)
	}

	do(t, "dev", "start", "dev-3") // with dev-4 it is a majority of the old group
	do(t, "dev", "start", "dev-4")
	if err := os.RemoveAll(filepath.Join(world.dir, "dev-2/data")); err != nil { // a new machine under the old name
		t.Fatal(err)
	}
	do(t, "dev", "start", "dev-2")
	servers(t, "three data centers have a server again", "dev-1", "dev-2", "dev-3")
	ledByHand(t, "edge", leads) // its standby is down, and nobody starts it before it is known whom to follow
	well(t, "edge", 1)
	more(t, w)
	nothingLost(t, w)
	eventually(t, "who is no server has no key for secrets", func() (bool, string) {
		_, err := os.Stat(key)
		return os.IsNotExist(err), fmt.Sprint(err)
	})

	do(t, "host", "drain", "dev-2", "--wait")
	servers(t, "a drained server hands its vote to another host", "dev-1", "dev-3", "dev-4")
	kill(t, "dev-2")
	eventually(t, "a host that was a server is removed", func() (bool, string) {
		out, err := try("", "host", "remove", "dev-2")
		return err == nil, out
	})
	do(t, "settings", "set", "after", "the removal")
}
