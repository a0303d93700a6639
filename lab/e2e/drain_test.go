package e2e

import (
	"fmt"
	"strings"
	"testing"

	"github.com/pgctl/pgctl/node/api"
)

// TestHostIsDrained: the host of the leader is emptied while an application writes. A copy joins elsewhere first, then the
// leader hands over, and commits wait for as many as ever. The host takes instances again when it may.
func TestHostIsDrained(t *testing.T) {
	apply(t, manifest("move", 3))
	apply(t, manifest("left", 4)) // on every host
	well(t, "move", 2)
	w := write(t, "move")
	more(t, w)
	_, host := leader(t, "move")
	do(t, "delete", "left", "--yes", "left") // its data is kept, and does not move
	if out := do(t, "host", "drain", host, "--wait"); !strings.Contains(out, "retains data of deleted clusters: left-") {
		t.Errorf("nothing is said of the data of a deleted cluster:\n%s", out)
	}
	for _, i := range get[api.ClusterDetail](t, "show", "move").Instances {
		if i.Host == host {
			t.Errorf("%s is still on %s", i.Name, host)
		}
	}
	well(t, "move", 2)
	more(t, w)
	nothingLost(t, w)
	// Three hosts are left, and they are taken.
	again, _ := leader(t, "move")
	next := get[api.ClusterDetail](t, "show", "move").Instances[0].Host
	do(t, "host", "drain", next)
	eventually(t, "it says that nobody can take the instance", func() (bool, string) {
		out, _ := try("", "status", "move")
		return containsAll(out, []string{"will move off " + next, "host undrain " + next}), out
	})
	if now, _ := leader(t, "move"); now != again {
		t.Errorf("%s leads instead of %s, although nothing can move", now, again)
	}
	do(t, "host", "undrain", next)
	do(t, "host", "undrain", host)
	well(t, "move", 2)
	if n := len(get[api.ClusterDetail](t, "show", "move").Instances); n != 3 {
		t.Error(fmt.Sprint(n, " instances"))
	}
	remove(t, "move")
}
