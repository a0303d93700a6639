package e2e

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/model"
)

// A patch night: the primary's host is reverted during a pause. It stays closed, and status names the failover.
func TestRevertedPrimaryStaysClosed(t *testing.T) {
	mainPath(t, "ha")

	const cluster = "patched"
	apply(t, manifest(cluster, 3))
	waitHealthy(t, cluster, 2)
	w := startWriter(t, cluster)
	mustRun(t, "cluster", "pause", cluster)
	primary, host := primaryOf(t, cluster)

	snapshot := snapshotHosts(t, host)
	waitForWrites(t, w)
	snapshot.revert(t)
	startHosts(t, host)

	p := awaitRemedy(t, cluster, "instance-reverted")
	if p.Instance != primary || strings.Contains(p.Command, "--allow-data-loss") {
		t.Errorf("want a lossless failover away from %s, got %+v", primary, p)
	}
	t.Log(mustFail(t, "", "status", cluster))
	mustRun(t, strings.Fields(p.Command)[1:]...)

	waitForWrites(t, w)
	mustRun(t, "cluster", "resume", cluster)
	waitHealthy(t, cluster, 2)
	awaitIncident(t, cluster, "failover from "+primary, "none", "kept running")
	checkNoDataLoss(t, w)
}

// Only one standby has all rows. Whether the cluster needs its operator depends on what the servers still know.
func TestTwoRevertedHosts(t *testing.T) {
	rareCase(t, "ha")

	const cluster = "twice"
	apply(t, manifest(cluster, 3))
	waitHealthy(t, cluster, 2)
	_, primaryHost := primaryOf(t, cluster)
	standbys := standbysOf(t, cluster)
	hosts := []string{primaryHost, standbys[0].Host}

	w := startWriter(t, cluster)
	snapshot := snapshotHosts(t, hosts...)
	waitForWrites(t, w)
	waitHealthy(t, cluster, 2)
	w.Stop()
	awaitReplay(t, cluster)

	snapshot.revert(t)
	startHosts(t, hosts...)
	eventually(t, "the cluster has a primary", func() (bool, string) {
		status, err := tryJSON[api.StatusResponse]("status", cluster)
		if len(status.Problems) > 0 && status.Problems[0].Code == "instance-reverted" && status.Problems[0].Command != "" {
			t.Logf("%+v", status.Problems[0])
			_, err = runCLI("", strings.Fields(status.Problems[0].Command)[1:]...)
		}
		return status.Phase == model.Steady && status.Health != api.LevelDown && status.Epoch > 1,
			fmt.Sprint(status, err)
	})
	checkNoDataLoss(t, w)
}

// A restart of a host is no revert. Its primary keeps the timeline, as long as every copy can be compared.
func TestRestartedHostKeepsItsTimeline(t *testing.T) {
	rareCase(t, "ha")

	const cluster = "rebooted"
	apply(t, manifest(cluster, 3))
	waitHealthy(t, cluster, 2)
	w := startWriter(t, cluster)
	mustRun(t, "cluster", "pause", cluster)
	primary, host := primaryOf(t, cluster)
	timeline := func() model.Timeline {
		l := readDetail(t, cluster).Leadership
		return l.LastSteady().Timeline
	}

	before := timeline()
	killHost(t, host)
	startHosts(t, host)
	waitForWrites(t, w)
	if after := timeline(); after != before {
		t.Errorf("the timeline changed from %d to %d", before, after)
	}
	awaitIncident(t, cluster, "none", "no instance had later WAL")

	absent := standbysOf(t, cluster)[0]
	killHost(t, host)
	killHost(t, absent.Host)
	startHosts(t, host)
	waitForWrites(t, w)
	if current, _ := primaryOf(t, cluster); current != primary || timeline() == before {
		t.Errorf("got %s on timeline %d, want %s on a new one", current, timeline(), primary)
	}

	startHosts(t, absent.Host)
	mustRun(t, "cluster", "resume", cluster)
	waitHealthy(t, cluster, 2)
	if events := mustRun(t, "events", cluster); strings.Contains(events, "revert.") {
		t.Errorf("a revert is reported:\n%s", events)
	}
	checkNoDataLoss(t, w)
}

// awaitRemedy returns the first problem of a cluster once that has the code and a command.
func awaitRemedy(t *testing.T, cluster string, code model.ProblemCode) (p api.Problem) {
	t.Helper()
	eventually(t, "the first problem is "+string(code), func() (bool, string) {
		status, err := tryJSON[api.StatusResponse]("status", cluster)
		if len(status.Problems) > 0 {
			p = status.Problems[0]
		}
		return p.Code == code && p.Command != "", fmt.Sprint(status, err)
	})
	return p
}

// awaitReplay waits until every standby has all WAL that the primary has now.
func awaitReplay(t *testing.T, cluster string) {
	t.Helper()
	text, _ := queryText(t, dsn(t, cluster), "select pg_current_wal_flush_lsn()::text")
	end, err := model.ParseLSN(text)
	if err != nil {
		t.Fatal(err)
	}
	eventually(t, "the standbys have caught up", func() (bool, string) {
		standbys := standbysOf(t, cluster)
		behind := func(i api.InstanceDetail) bool { return i.Live == nil || i.Live.LSN < end }
		return !slices.ContainsFunc(standbys, behind), fmt.Sprint(standbys)
	})
}
