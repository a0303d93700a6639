package e2e

import (
	"testing"
	"time"

	"github.com/pgctl/pgctl/api"
)

// With read fencing, a primary whose daemon hangs stops serving reads before its successor accepts a write.
func TestReadFencing(t *testing.T) {
	mainPath(t, "ha")

	apply(t, manifest("fenced", 3, "pgctl: {durability: {readFencing: true}}"))
	waitHealthy(t, "fenced", 2)
	waitGuardArmed(t, "fenced")
	w := startWatcher(t, "fenced")
	old, host := primaryOf(t, "fenced")
	const reads = "reads on the old primary"
	w.wg.Go(func() { w.poll(old, reads, "SELECT 1") })
	eventually(t, "the primary serves reads and writes", func() (bool, string) {
		return !w.lastAck(old).IsZero() && !w.lastAck(reads).IsZero(), ""
	})
	thaw := freeze(t, host)
	var next string
	eventually(t, "another instance accepts writes", func() (bool, string) {
		for _, i := range []string{"fenced-0", "fenced-1", "fenced-2"} {
			if i != old && !w.lastAck(i).IsZero() {
				next = i
			}
		}
		return next != "", "no new primary"
	})
	w.mu.Lock()
	read := w.spans[reads]
	written := w.spans[next]
	last := read[len(read)-1].lastAck
	first := written[0].firstAck
	w.mu.Unlock()
	if !last.Before(first) {
		t.Errorf("%s served reads for %s after %s accepted a write", old, last.Sub(first), next)
	}
	t.Logf("the last read on %s was %s before the first write on %s",
		old, first.Sub(last).Round(time.Millisecond), next)
	w.close()
	thaw()
	waitHealthy(t, "fenced", 2)
	detail := getJSON[api.ClusterDetail](t, "show", "fenced")
	if !detail.Cluster.Spec.Durability.ReadFencing || !detail.Leadership.ReadFencing {
		t.Errorf("read fencing is no longer enabled: %+v", detail.Leadership)
	}
	purgeCluster(t, "fenced")
}
