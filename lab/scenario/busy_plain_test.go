package scenario_test

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/pgctl/pgctl/lab/harness"
	"github.com/pgctl/pgctl/lab/hosts"
)

// plainUnitScript creates an instance that starts at boot, with TLS, passwords and the sizes of overloadManifest. Its
// arguments are the port, the cluster, and the command that makes the data directory. Lock files must go, since
// another instance may have their PID after a boot.
const plainUnitScript = `set -e; cd /; export PGPORT=%d PGDATA=/var/lib/pgctl/%s PATH=/usr/lib/postgresql/15/bin:$PATH
	install -d -o postgres -m 700 $PGDATA
	setpriv --reuid postgres --regid postgres --init-groups sh -ec '%s'
	cat >/etc/systemd/system/plain-postgres-$PGPORT.service <<-END
	[Service]
	User=postgres
	ExecStartPre=rm -f $PGDATA/postmaster.pid /tmp/.s.PGSQL.$PGPORT.lock
	ExecStart=$(command -v postgres) -D $PGDATA -p $PGPORT -h * -k /tmp -c shared_buffers=16MB -c ssl=on \
		-c ssl_cert_file=/etc/ssl/certs/ssl-cert-snakeoil.pem -c ssl_key_file=/etc/ssl/private/ssl-cert-snakeoil.key \
		-c "synchronous_standby_names=ANY 1 (*)"
	[Install]
	WantedBy=multi-user.target
	END
	ln -s ../plain-postgres-$PGPORT.service /etc/systemd/system/multi-user.target.wants/
	systemctl start plain-postgres-$PGPORT
	until pg_isready -q -h /tmp; do sleep 0.1; done
	`

// TestBusyPlainHosts measures what TestBusyHosts compares with: the same clusters and clients without pgctl.
func TestBusyPlainHosts(t *testing.T) {
	requireBusyLab(t)
	o := &overload{T: t}
	o.lab, _ = startLab(t, hosts.Config{Name: labName("pgctl-plain"), Sites: []int{1, 1, 1}, Bare: true, CPUWeights: true})

	dsns := map[string]string{}
	for n, name := range clusterNames(clusterCount(t, 100)) {
		dsns[name] = o.createPlainCluster(n, name)
	}
	for _, h := range o.lab.Hosts() {
		o.shell(h, "sync -f /etc /var/lib/pgctl")
	}
	writers := o.startWriters(dsns)

	disturb := func(name string, act func()) {
		o.must(harness.Sleep(t.Context(), 20*time.Second))
		act()
		o.awaitCommitsOf(writers)
		o.awaitPlainStandbys(2 * len(dsns))
		t.Logf("%s: healthy after %s", name, o.readCPU().since(o.measuredFrom))
	}
	disturb("a host is lost and returns", func() {
		host := o.lab.Hosts()[0]
		o.must(o.lab.Kill(t.Context(), host))
		o.must(harness.Sleep(t.Context(), 15*time.Second))
		o.startHosts(host)
	})
	o.logMemory()
	disturb("power cut", o.cutPower)

	for cluster, w := range writers {
		o.verify(cluster, w)
	}
}

// createPlainCluster creates the cluster with the number n, and returns its connection string.
func (o *overload) createPlainCluster(n int, name string) (dsn string) {
	const (
		initialize = `initdb -N -A trust >/dev/null
			printf "host all,replication all all scram-sha-256\n" >>$PGDATA/pg_hba.conf`
		addLogin = `PGOPTIONS='-c synchronous_commit=local' psql -qX -h /tmp -U postgres \
			-c "create role app login replication password 'secret'" -c "create database app owner app"`
		copyData = `PGPASSWORD=secret pg_basebackup -NR -c fast -D $PGDATA -U app -h `
	)

	port := 5432 + n
	all := o.lab.Hosts()
	primary := all[n%len(all)]
	o.shell(primary, fmt.Sprintf(plainUnitScript, port, name, initialize)+addLogin)

	var addresses []string
	for _, h := range all {
		if h.Name != primary.Name {
			o.shell(h, fmt.Sprintf(plainUnitScript, port, name, copyData+primary.Address.String()))
		}
		addresses = append(addresses, fmt.Sprintf("%s:%d", h.Address, port))
	}
	return "postgresql://app:secret@" + strings.Join(addresses, ",") + "/app?sslmode=require&target_session_attrs=primary"
}

// awaitPlainStandbys waits until that many WAL receivers stream.
func (o *overload) awaitPlainStandbys(want int) {
	o.poll("all standbys to stream", func(context.Context) error {
		streaming := 0
		for _, h := range o.lab.Hosts() {
			streaming += strings.Count(o.shell(h, "ps -C postgres -o args="), "walreceiver streaming")
		}
		if streaming < want {
			return fmt.Errorf("%d of %d", streaming, want)
		}
		return nil
	})
}
