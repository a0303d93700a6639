package e2e

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/ha"
)

const (
	lateCluster = "late"

	createNotesSQL = "create table notes (batch text)"

	// batchesSQL describes the rows of a cluster. Each batch is named for when it was written.
	batchesSQL = "select string_agg(batch || '=' || n, ' ' order by batch) " +
		"from (select batch, count(*) n from notes group by batch) counts"
	lateBatches     = "before=1000 lost=1000"
	revertedBatches = "before=1000 other=1000"
)

// A standby that was away while all other hosts went back in time is the only copy of some commits. It stays as it is
// until an operator has read them and discards it.
func TestLateInstanceKeepsMissingCommits(t *testing.T) {
	rareCase(t, "ha")

	late := revertAllBut(t, func() api.InstanceDetail { return standbysOf(t, lateCluster)[0] })
	out := mustFail(t, "", "clone", lateCluster, "early", "--instance", late.Name)
	if !strings.Contains(out, late.Name+" is not running") {
		t.Errorf("a clone of an instance whose host is down: %s", out)
	}

	startHosts(t, late.Host)
	awaitMissingCommits(t, late)
	restartDaemonOf(t, late.Host)
	awaitMissingCommits(t, late)
	killHost(t, late.Host)
	startHosts(t, late.Host)
	problem := awaitMissingCommits(t, late)

	awaitPossibleLoss(t, late)
	checkCloneInHint(t, problem)

	mustRun(t, "instance", "reinit", late.Name, "--yes")
	waitHealthy(t, lateCluster, 2)
	waitForResult(t, dsn(t, lateCluster), batchesSQL, revertedBatches)
	awaitLeftover(t, lateCluster, api.LeftoverReinitialized)
}

// The former primary returns after its reverted standbys have gone on without it. An operator can choose its side.
func TestLatePrimaryKeepsMissingCommits(t *testing.T) {
	rareCase(t, "ha")

	late := revertAllBut(t, func() api.InstanceDetail {
		primary, _ := primaryOf(t, lateCluster)
		return lateInstance(t, primary)
	})
	startHosts(t, late.Host)
	problem := awaitMissingCommits(t, late)

	awaitPossibleLoss(t, late)
	checkCloneInHint(t, problem)

	mustRun(t, "failover", lateCluster, "--to", late.Name, "--allow-data-loss", "--yes")
	waitHealthy(t, lateCluster, 2)
	waitForResult(t, dsn(t, lateCluster), batchesSQL, lateBatches)
	awaitLeftover(t, lateCluster, api.LeftoverReinitialized)
}

// A named instance is cloned in either role, and also while its cluster has no primary.
func TestCloneOfOneInstance(t *testing.T) {
	rareCase(t, "backup")

	apply(t, manifest(lateCluster, 2))
	waitHealthy(t, lateCluster, 1)
	execAt(t, dsn(t, lateCluster), createNotesSQL)
	primary, host := primaryOf(t, lateCluster)
	standby := standbysOf(t, lateCluster)[0].Name
	checkClone := func(name, instance, want string) {
		t.Helper()
		mustRun(t, "clone", lateCluster, name, "--instance", instance)
		waitForResult(t, dsn(t, name), batchesSQL, want)
		purgeCluster(t, name)
	}

	writeBatch(t, "a")
	checkClone("of-primary", primary, "a=1000")
	writeBatch(t, "b")
	checkClone("of-standby", standby, "a=1000 b=1000")

	writeBatch(t, "c")
	mustRun(t, "cluster", "pause", lateCluster)
	killHost(t, host)
	eventually(t, "the cluster is down", func() (bool, string) {
		status := readStatus(t, lateCluster)
		return status.Health == api.LevelDown, status.Summary
	})
	mustRun(t, "clone", lateCluster, "of-orphan", "--instance", standby)
	waitForResult(t, dsn(t, "of-orphan"), batchesSQL, "a=1000 b=1000 c=1000")
}

// revertAllBut creates a cluster, and reverts all hosts but that of the chosen instance, which stays down. The cluster
// then has revertedBatches, and that instance lateBatches.
func revertAllBut(t *testing.T, choose func() api.InstanceDetail) (late api.InstanceDetail) {
	t.Helper()
	apply(t, manifest(lateCluster, 3))
	waitHealthy(t, lateCluster, 2)
	primary := dsn(t, lateCluster)
	execAt(t, primary, createNotesSQL)
	writeBatch(t, "before")

	var hosts []string
	for _, h := range getJSON[[]api.HostDetail](t, "host", "list") {
		hosts = append(hosts, h.Name)
	}
	snapshot := snapshotHosts(t, hosts...)
	waitHealthy(t, lateCluster, 2)

	late = choose()
	writeBatch(t, "lost")
	awaitAcknowledgedOnDisk(t)

	suspendHosts(t, hosts)
	killHost(t, late.Host)
	others := slices.DeleteFunc(hosts, func(host string) bool { return host == late.Host })
	snapshot.revert(t, others...)
	startHosts(t, others...)

	waitForResult(t, primary, batchesSQL, "before=1000")
	execAt(t, primary, insertBatchSQL("other"))
	return late
}

func insertBatchSQL(name string) string {
	return "insert into notes select '" + name + "' from generate_series(1, 1000)"
}

// writeBatch commits rows, and waits until every instance has them.
func writeBatch(t *testing.T, name string) {
	t.Helper()
	execAt(t, dsn(t, lateCluster), insertBatchSQL(name))
	awaitReplay(t, lateCluster)
}

// awaitAcknowledgedOnDisk waits until the primary has recorded that its standbys have acknowledged its commits. It does
// that every few seconds.
func awaitAcknowledgedOnDisk(t *testing.T) {
	t.Helper()
	flushed, queryErr := queryText(t, dsn(t, lateCluster), "select pg_current_wal_flush_lsn()")
	end, err := model.ParseLSN(flushed)
	if err := errors.Join(queryErr, err); err != nil {
		t.Fatal(err)
	}

	name, _ := primaryOf(t, lateCluster)
	i := lateInstance(t, name)
	path := filepath.Join(testbed.dir, i.Host, "data", "instances", i.Name, string(i.Incarnation), "state.json")

	eventually(t, "the primary has recorded the acknowledgement", func() (bool, string) {
		var local ha.Local
		text, err := os.ReadFile(path)
		err = errors.Join(err, json.Unmarshal(text, &local))
		return local.Acknowledged.LSN >= end, fmt.Sprint(local.Acknowledged, err)
	})
}

func lateInstance(t *testing.T, name string) api.InstanceDetail {
	t.Helper()
	instances := readDetail(t, lateCluster).Instances
	return instances[slices.IndexFunc(instances, func(i api.InstanceDetail) bool { return i.Name == name })]
}

// awaitMissingCommits waits until the status names an instance for commits that only it has, and checks that it does.
func awaitMissingCommits(t *testing.T, late api.InstanceDetail) (problem api.Problem) {
	t.Helper()
	names := func(p api.Problem) bool { return p.Code == "commits-missing" && p.Instance == late.Name }
	eventually(t, "the status reports the commits of "+late.Name, func() (bool, string) {
		status := readStatus(t, lateCluster)
		at := slices.IndexFunc(status.Problems, names)
		if at >= 0 {
			problem = status.Problems[at]
		}
		return at >= 0 && status.Partial == "", status.Summary // a partial status withholds the hint
	})

	config := connectAsAgent(t, lateCluster, late.Name).Config()
	local := fmt.Sprintf("host=%s port=%d user=%s dbname=app", config.Host, config.Port, config.User)
	waitForResult(t, local, batchesSQL, lateBatches)
	if lateInstance(t, late.Name).Incarnation != late.Incarnation {
		t.Fatalf("%s has been replaced", late.Name)
	}
	return problem
}

// awaitPossibleLoss waits until the history admits a loss, and names the instance that has the commits.
func awaitPossibleLoss(t *testing.T, late api.InstanceDetail) {
	t.Helper()
	admits := func(i api.Incident) bool {
		return i.Loss == api.DataLossPossible && strings.Contains(i.LossReason, late.Name)
	}
	eventually(t, "the history admits a loss", func() (bool, string) {
		incidents := getJSON[[]api.Incident](t, "history", lateCluster)
		return slices.ContainsFunc(incidents, admits), mustRun(t, "history", lateCluster)
	})
	t.Log(mustRun(t, "history", lateCluster))
}

var cloneInHint = regexp.MustCompile(`pgctl (clone \S+ (\S+) --instance [\w-]+)`)

// checkCloneInHint runs the command that a problem suggests for reading the missing commits.
func checkCloneInHint(t *testing.T, problem api.Problem) {
	t.Helper()
	status, _ := runCLI("", "status", lateCluster) // it fails unless the cluster is healthy
	t.Log(status)

	m := cloneInHint.FindStringSubmatch(problem.Hint)
	if m == nil {
		t.Fatalf("the hint has no clone command: %s", problem.Hint)
	}
	t.Log(mustRun(t, strings.Fields(m[1])...))
	waitForResult(t, dsn(t, m[2]), batchesSQL, lateBatches)
}
