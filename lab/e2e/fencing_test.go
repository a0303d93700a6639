package e2e

import (
	"testing"
	"time"

	"github.com/pgctl/pgctl/node/api"
)

// Reads are tied to a lease: the leader's daemon hangs, so no lease is renewed, and its server would answer for ever.
// It has stopped answering before another one takes a write.
func TestReadFencing(t *testing.T) {
	apply(t, manifest("fenced", 3, "pgctl: {durability: {readFencing: true}}"))
	waitHealthy(t, "fenced", 2)
	waitGuardArmed(t, "fenced")
	w := startWatcher(t, "fenced")
	old, host := primaryOf(t, "fenced")
	const reads = "reads on the old leader"
	w.wg.Go(func() { w.poll(old, reads, "SELECT 1") })
	eventually(t, "it reads and writes", func() (bool, string) {
		return !w.lastAck(old).IsZero() && !w.lastAck(reads).IsZero(), ""
	})
	thaw := freeze(t, host)
	var next string
	eventually(t, "another one acknowledges", func() (bool, string) {
		for _, i := range []string{"fenced-0", "fenced-1", "fenced-2"} {
			if i != old && !w.lastAck(i).IsZero() {
				next = i
			}
		}
		return next != "", "nobody does"
	})
	w.mu.Lock()
	read, written := w.spans[reads], w.spans[next]
	last, first := read[len(read)-1].lastAck, written[0].firstAck
	w.mu.Unlock()
	if !last.Before(first) {
		t.Errorf("%s was read for %s after %s took a write", old, last.Sub(first), next)
	}
	t.Logf("the last read on %s was %s before the first write on %s", old, first.Sub(last).Round(time.Millisecond), next)
	w.close()
	thaw()
	waitHealthy(t, "fenced", 2)
	if detail := getJSON[api.ClusterDetail](t, "show", "fenced"); !detail.Cluster.Spec.Durability.ReadFencing || !detail.Leadership.ReadFencing {
		t.Errorf("it is no longer said that reads are fenced: %+v", detail.Leadership)
	}
	purgeCluster(t, "fenced")
}
