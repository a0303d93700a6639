package e2e

import (
	"context"
	"fmt"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/jackc/pgx/v5"

	"github.com/pgctl/pgctl/node/api"
)

// Of four instances one follows another standby and one replays later: neither acknowledges, neither leads
// when the leader dies, and both follow whoever does.
func TestTags(t *testing.T) {
	const tags = "pgctl: {instances: {tags-2: {replicateFrom: tags-1, noFailover: true}, tags-3: {replayDelay: 3s, noLoadBalance: true}}}"
	apply(t, manifest("tags", 4, tags))
	following := func() {
		t.Helper()
		eventually(t, "everybody follows, and commits wait for one who may", func() (bool, string) {
			detail := get[api.ClusterDetail](t, "show", "tags")
			for _, i := range detail.Instances {
				special := i.Name == "tags-2" || i.Name == "tags-3"
				switch leads := i.Incarnation == detail.Leadership.Primary; {
				case i.Live == nil || !leads && !i.Live.Streaming:
					return false, i.Name + " does not stream"
				case special && (leads || detail.Leadership.Rule.HasStandby(i.Incarnation)):
					return false, i.Name + " leads, or is waited for"
				}
			}
			return detail.Leadership.Rule.Acks == 1 && detail.Leadership.NextRule == nil, "the rule is not complete"
		})
	}
	following()
	w := write(t, "tags")
	more(t, w)
	lead, _ := leader(t, "tags")
	away := hostOf(t, "tags", "tags-1")
	streams(t, "tags-2", hostAddress(t, "tags", "tags-1"))
	kill(t, away)
	streams(t, "tags-2", hostAddress(t, "tags", lead)) // and not from nobody, until that one is back
	do(t, "dev", "start", away)
	streams(t, "tags-2", hostAddress(t, "tags", "tags-1"))
	following()
	killPostmaster(t, "tags", lead)
	more(t, w)
	following()
	if out := refused(t, "", "switchover", "tags", "--to", "tags-2"); !strings.Contains(out, "noFailover") {
		t.Errorf("a switchover to one that never leads: %s", out)
	}
	if readers := do(t, "dsn", "tags", "--replica"); strings.Contains(readers, hostAddress(t, "tags", "tags-3")) {
		t.Errorf("reads are sent to %s", readers)
	}
	nothingLost(t, w)
	remove(t, "tags")
}

// streams waits until an instance receives from a host.
func streams(t *testing.T, instance, address string) {
	t.Helper()
	from := strings.TrimSuffix(address, ":")
	eventually(t, instance+" streams from "+from, func() (bool, string) {
		conn := asAgent(t, "tags", instance)
		defer conn.Close(t.Context())
		var host string
		err := conn.QueryRow(t.Context(), "select coalesce(max(sender_host), 'nobody') from pg_stat_wal_receiver where status = 'streaming'").Scan(&host)
		return err == nil && host == from, fmt.Sprint(host, err)
	})
}

// The leader's host dies when only one standby has the last commits, and that one never leads. The other gets them from
// it, then leads.
func TestFurthestNeverLeads(t *testing.T) {
	apply(t, manifest("tail", 3))
	well(t, "tail", 2)
	lead, host := leader(t, "tail")
	var others []api.InstanceDetail
	for _, i := range get[api.ClusterDetail](t, "show", "tail").Instances {
		if i.Name != lead {
			others = append(others, i)
		}
	}
	furthest, behind := others[0], others[1]
	apply(t, manifest("tail", 3, "pgctl: {instances: {"+furthest.Name+": {noFailover: true}}}"))
	w := write(t, "tail")
	more(t, w)
	holdBack(t, "tail", lead, behind)
	more(t, w)
	kill(t, host)
	more(t, w)
	if now, _ := leader(t, "tail"); now != behind.Name {
		t.Errorf("%s leads, not %s", now, behind.Name)
	}
	said(t, "tail", behind.Name+" is catching up from "+furthest.Name)
	do(t, "dev", "start", host)
	well(t, "tail", 2)
	nothingLost(t, w)
	remove(t, "tail")
}

// holdBack stops the process that sends the leader's log to a standby.
func holdBack(t *testing.T, cluster, leads string, behind api.InstanceDetail) {
	t.Helper()
	conn := asAgent(t, cluster, leads)
	var sender int
	if err := conn.QueryRow(t.Context(), "select active_pid from pg_replication_slots where slot_name = $1", behind.Incarnation.Slot()).Scan(&sender); err != nil {
		t.Fatal(err)
	}
	signal(t, sender, syscall.SIGSTOP)
}

// asAgent connects to an instance as its agent does, on its host. One that closes ends whoever is just being let in, so it is
// tried again.
func asAgent(t *testing.T, cluster, instance string) *pgx.Conn {
	t.Helper()
	detail := get[api.ClusterDetail](t, "show", cluster)
	sockets := filepath.Join(world.dir, hostOf(t, cluster, instance), "run")
	var conn *pgx.Conn
	eventually(t, instance+" can be asked", func() (ok bool, _ string) {
		var err error
		conn, err = pgx.Connect(t.Context(), fmt.Sprintf("host=%s port=%d user=pgctl dbname=postgres", sockets, detail.Cluster.Port))
		return err == nil, fmt.Sprint(err)
	})
	t.Cleanup(func() { _ = conn.Close(context.Background()) }) // its server may be gone
	return conn
}

// hostAddress is where an instance's host listens, with its port.
func hostAddress(t *testing.T, cluster, instance string) string {
	t.Helper()
	name := hostOf(t, cluster, instance)
	for _, h := range get[[]api.HostDetail](t, "hosts") {
		if h.Name == name {
			return h.Address + ":"
		}
	}
	t.Fatalf("no host %s", name)
	return ""
}
