package scenario_test

import (
	"context"
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/pgctl/pgctl/api/client"
)

// holdCopies makes the copies of standbys record their PIDs and wait for /mnt/release before they begin.
const holdCopies = `cd /usr/bin && cp pgctl pgctl.real && rm pgctl && cat >pgctl <<'END'
#!/bin/sh
if [ "$2" = copy-standby ]; then
	echo $$ >>/mnt/copies
	until [ -e /mnt/release ]; do sleep 0.2; done
fi
exec "$0.real" "$@"
END
chmod 755 pgctl && install -m 666 /dev/null /mnt/copies`

// TestOverloadedQueue checks under systemd that a host runs two base backups at a time, with low priority and outside
// the daemon's unit, that the status shows the others as queued, and that killing the daemon repeats none of them.
func TestOverloadedQueue(t *testing.T) {
	if os.Getenv("PGCTL_LAB") != "overload" {
		requireFullLab(t)
	}
	requireLab(t)
	o := newOverload(t)
	host := o.lab.Hosts()[2]
	o.shell(host, holdCopies)
	const session = "cat /proc/$(systemctl show --value -p MainPID pgctl)/autogroup 2>/dev/null || true"
	if got := o.shell(host, session); got != "" && !strings.HasSuffix(got, "nice -10") {
		t.Errorf("scheduling group of the daemon: %s", got)
	}
	manifests := ""
	for n := range 4 { // the host gets one primary and three standbys
		manifests += fmt.Sprintf(overloadManifest, fmt.Sprint("c", n))
	}
	_, err := o.api.Apply(t.Context(), "clusters", []byte(manifests), false)
	o.must(err)
	o.poll("two running copies and a queued one", func(ctx context.Context) error {
		all, err := o.api.Statuses(ctx, client.ReadOptions{})
		text := fmt.Sprint(all.Clusters, err)
		if strings.Count(text, "base backup is queued on host h3 (2 running, 0 ahead in the queue)") != 1 ||
			o.shell(host, "wc -l </mnt/copies") != "2" {
			return fmt.Errorf("status: %s", text)
		}
		return nil
	})
	const describe = `p=$(head -1 /mnt/copies); echo $(ps -o ni=,unit:50= -p $p) $(ionice -p $p)`
	got := o.shell(host, describe)
	if !strings.HasPrefix(got, "5 pgctl-job@c") || !strings.HasSuffix(got, "best-effort: prio 7") {
		t.Errorf("nice value, unit and I/O priority of a base backup: %s", got)
	}
	o.poll("the other standbys, which a new copy would prefer as its source", func(context.Context) error {
		opened := 0
		for _, h := range o.lab.Hosts() {
			opened += o.countLog(h, "step finished.*action=open")
		}
		if opened < 4 {
			return fmt.Errorf("%d clusters are open", opened)
		}
		return nil
	})
	o.shell(host, "systemctl kill --signal=KILL pgctl")
	o.poll("the next daemon to resume the copies", func(context.Context) error {
		if n := o.countLog(host, "step started.*action=clone"); n < 4 {
			return fmt.Errorf("%d steps", n)
		}
		return nil
	})
	o.shell(host, "sleep 1; for p in $(cat /mnt/copies); do kill -0 $p || exit; done; touch /mnt/release")
	o.awaitHealthy()
}
