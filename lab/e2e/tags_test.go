package e2e

import (
	"context"
	"fmt"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/jackc/pgx/v5"

	"github.com/pgctl/pgctl/api"
)

// A cascading standby and a delayed standby are never synchronous and never promoted. Both keep streaming
// after a failover.
func TestTags(t *testing.T) {
	mainPath(t, "ha")

	const tags = "pgctl: {instances: {tags-2: {replicateFrom: tags-1, noFailover: true}, " +
		"tags-3: {replayDelay: 3s, noLoadBalance: true}}}"
	apply(t, manifest("tags", 4, tags))
	waitStreaming := func() {
		t.Helper()
		eventually(t, "all standbys stream and only eligible ones are synchronous", func() (bool, string) {
			detail := readDetail(t, "tags")
			for _, i := range detail.Instances {
				special := i.Name == "tags-2" || i.Name == "tags-3"
				switch primary := i.Incarnation == detail.Leadership.Primary; {
				case i.Live == nil || (!primary && !i.Live.Streaming):
					return false, i.Name + " does not stream"
				case !i.Live.Open:
					return false, i.Name + " admits no clients"
				case special && (primary || detail.Leadership.Rule.HasStandby(i.Incarnation)):
					return false, i.Name + " is primary or synchronous"
				}
			}
			return detail.Leadership.Rule.Acks == 1 && detail.Leadership.NextRule == nil, "the rule is not complete"
		})
	}
	waitStreaming()
	w := startWriter(t, "tags")
	waitForWrites(t, w)
	primary, _ := primaryOf(t, "tags")
	offline := hostOf(t, "tags", "tags-1")
	waitStreamingFrom(t, "tags-2", hostAddress(t, "tags", "tags-1"))
	killHost(t, offline)
	waitStreamingFrom(t, "tags-2", hostAddress(t, "tags", primary)) // falls back to the primary
	mustRun(t, "dev", "start", offline)
	waitStreamingFrom(t, "tags-2", hostAddress(t, "tags", "tags-1"))
	waitStreaming()
	killPostmaster(t, "tags", primary)
	waitForWrites(t, w)
	waitStreaming()
	if out := mustFail(t, "", "switchover", "tags", "--to", "tags-2", "--yes"); !strings.Contains(out, "noFailover") {
		t.Errorf("unexpected error for a switchover to a noFailover instance: %s", out)
	}
	if readers := mustRun(t, "dsn", "tags", "--replica"); strings.Contains(readers, hostAddress(t, "tags", "tags-3")) {
		t.Errorf("reads are sent to %s", readers)
	}
	checkNoDataLoss(t, w)
	purgeCluster(t, "tags")
}

// waitStreamingFrom waits until an instance streams WAL from address.
func waitStreamingFrom(t *testing.T, instance, address string) {
	t.Helper()
	from := strings.TrimSuffix(address, ":")
	eventually(t, instance+" streams from "+from, func() (bool, string) {
		conn := connectAsAgent(t, "tags", instance)
		defer conn.Close(t.Context())
		var host string
		err := conn.QueryRow(t.Context(),
			"select coalesce(max(sender_host), 'none') from pg_stat_wal_receiver where status = 'streaming'",
		).Scan(&host)
		return err == nil && host == from, fmt.Sprint(host, err)
	})
}

// The primary fails while only a noFailover standby has the latest commits. The other standby catches up from
// it and is promoted.
func TestCatchUpFromNoFailoverStandby(t *testing.T) {
	rareCase(t, "ha")

	apply(t, manifest("tail", 3))
	waitHealthy(t, "tail", 2)
	primary, host := primaryOf(t, "tail")
	var others []api.InstanceDetail
	for _, i := range getJSON[api.ClusterDetail](t, "show", "tail").Instances {
		if i.Name != primary {
			others = append(others, i)
		}
	}
	furthest := others[0]
	behind := others[1]
	apply(t, manifest("tail", 3, "pgctl: {instances: {"+furthest.Name+": {noFailover: true}}}"))
	w := startWriter(t, "tail")
	waitForWrites(t, w)
	suspendWALSender(t, "tail", primary, behind)
	waitForWrites(t, w)
	killHost(t, host)
	waitForWrites(t, w)
	if current, _ := primaryOf(t, "tail"); current != behind.Name {
		t.Errorf("primary = %s, want %s", current, behind.Name)
	}
	waitForEvent(t, "tail", behind.Name+" is catching up from "+furthest.Name)
	mustRun(t, "dev", "start", host)
	waitHealthy(t, "tail", 2)
	checkNoDataLoss(t, w)
	purgeCluster(t, "tail")
}

// suspendWALSender suspends the primary's WAL sender for a standby.
func suspendWALSender(t *testing.T, cluster, primary string, behind api.InstanceDetail) {
	t.Helper()
	conn := connectAsAgent(t, cluster, primary)
	var sender int
	sql := "select active_pid from pg_replication_slots where slot_name = $1"
	if err := conn.QueryRow(t.Context(), sql, behind.Incarnation.Slot()).Scan(&sender); err != nil {
		t.Fatal(err)
	}
	signal(t, sender, syscall.SIGSTOP)
}

// connectAsAgent connects to an instance over its Unix socket as user pgctl. It retries, because closing an
// instance terminates connections that are still starting.
func connectAsAgent(t *testing.T, cluster, instance string) *pgx.Conn {
	t.Helper()
	detail := getJSON[api.ClusterDetail](t, "show", cluster)
	sockets := filepath.Join(testbed.dir, hostOf(t, cluster, instance), "run")
	var conn *pgx.Conn
	eventually(t, instance+" accepts connections", func() (ok bool, _ string) {
		var err error
		target := fmt.Sprintf("host=%s port=%d user=pgctl dbname=postgres", sockets, detail.Cluster.Status.Port)
		conn, err = pgx.Connect(t.Context(), target)
		return err == nil, fmt.Sprint(err)
	})
	t.Cleanup(func() { _ = conn.Close(context.Background()) }) // PostgreSQL may have stopped
	return conn
}

// hostAddress returns the address of an instance's host, followed by a colon.
func hostAddress(t *testing.T, cluster, instance string) string {
	t.Helper()
	name := hostOf(t, cluster, instance)
	for _, h := range getJSON[[]api.HostDetail](t, "host", "list") {
		if h.Name == name {
			return h.Address + ":"
		}
	}
	t.Fatalf("no host %s", name)
	return ""
}
