package scenario_test

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/pgctl/pgctl/api/client"
	"github.com/pgctl/pgctl/lab/hosts"
)

// reflinkSetup gives a host a pool that is a directory on XFS.
const reflinkSetup = `set -e
mknod /dev/loop-control c 10 237; for n in $(seq 0 127); do mknod /dev/loop$n b 7 $n; done
truncate -s 3G /var/lib/pgctl/xfs.img; mkfs.xfs -q /var/lib/pgctl/xfs.img
mkdir /srv/xfs; mount -o loop /var/lib/pgctl/xfs.img /srv/xfs
printf '[pools]\nfast = "/srv/xfs/pool"\n' >/etc/pgctl/local.toml
systemctl restart pgctl`

// TestUndoOnHosts restores a table and makes a thin clone under systemd, where each cluster has its own OS user. It
// runs with PGCTL_LAB=all or PGCTL_LAB=undo.
func TestUndoOnHosts(t *testing.T) {
	if os.Getenv("PGCTL_LAB") != "undo" {
		requireFullLab(t)
	}
	requireLab(t)
	config := hosts.Config{Name: labName("pgctl-vol"), Sites: []int{1, 1, 1}, Packages: []string{"xfsprogs"}}
	l := pooledLab{newOverloadOn(t, config)}
	for _, h := range l.lab.Hosts() {
		l.shell(h, reflinkSetup)
	}
	l.shell(l.lab.Hosts()[0], "mkdir -m 1777 "+sharedRepository)
	l.poll("the hosts to report reflinks", func(ctx context.Context) error {
		known, err := l.api.Hosts(ctx, client.ReadOptions{Consistent: true})
		if text, _ := json.Marshal(known); err == nil && strings.Count(string(text), `"reflink":true`) < 3 {
			err = fmt.Errorf("%s", text)
		}
		return err
	})
	l.put(pooledCluster{
		name: "bank", size: "1Gi, storageClass: fast", dataCenters: "a, b", repository: sharedRepository,
	})
	bank := l.on("bank")
	bank.awaitBackup("bank")
	bank.sql("bank", "create table gold as select generate_series(1, 1000000) bar", "drop table gold")

	list, err := l.api.Changes(t.Context(), "bank", "1h", "", func(int64) {})
	if err != nil || len(list.Changes) != 1 {
		t.Fatalf("%+v %v", list, err)
	}
	l.pgctl("", strings.Fields(list.Changes[0].UndoCommand("bank"))[1:]...)
	if bars := bank.sql("bank", "select count(*) from gold"); bars != "1000000" {
		t.Errorf("%s bars are back", bars)
	}

	l.pgctl("", "clone", "bank", "copy", "--thin")
	clone := l.on("copy")
	if bars := clone.sql("copy", "delete from gold where bar > 7", "select count(*) from gold"); bars != "7" {
		t.Errorf("the clone has %s bars", bars)
	}
	file := clone.sql("copy", "select pg_relation_filepath('pg_description')")
	if out := clone.program("copy", "/usr/sbin/xfs_io -r -c 'fiemap -v' "+file); !strings.Contains(out, " 0x200") {
		t.Errorf("the clone has no shared extent:\n%s", out) // FIEMAP_EXTENT_SHARED
	}
	if clone.host.Name == bank.host.Name || clone.program("copy", "id -un") == bank.program("bank", "id -un") {
		t.Errorf("the clone is on the primary's host, or has its user")
	}
	source := l.shell(clone.host, "echo /srv/xfs/pool/instances/bank-*/*/pgdata")
	if out := clone.program("copy", "cat "+source+"/PG_VERSION"); strings.Contains(source, "*") ||
		strings.HasSuffix(out, "exit 0") {
		t.Errorf("the clone can read %s: %s", source, out)
	}
	if bars := bank.sql("bank", "select count(*) from gold"); bars != "1000000" {
		t.Errorf("the source has %s bars", bars)
	}
}
