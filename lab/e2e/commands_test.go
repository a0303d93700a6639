package e2e

import (
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/model"
)

// lastOperation returns the newest operation of a kind in a cluster.
func lastOperation(t *testing.T, cluster string, kind model.OperationKind) model.Operation {
	t.Helper()
	for _, op := range slices.Backward(getJSON[[]model.Operation](t, "operation", "list", cluster)) {
		if op.Kind == kind {
			return op
		}
	}
	return model.Operation{}
}

func waitForOperation(t *testing.T, cluster string, kind model.OperationKind, want model.OperationPhase, text string) {
	t.Helper()
	eventually(t, fmt.Sprintf("the %s of %s is %s", kind, cluster, want), func() (bool, string) {
		op := lastOperation(t, cluster, kind)
		return op.Phase == want && strings.Contains(op.Describe(), text), fmt.Sprintf("%+v: %s", op, op.Describe())
	})
}

// A command exits with 0 when its own work has taken effect, no earlier, and whatever else is wrong.
func TestCommandsReportTheirOwnWork(t *testing.T) {
	rareCase(t, "clusters")

	const name = "hoist"
	repository := archiveDir(t)
	text := manifest(name, 1, "pgctl: {backup: {repository: "+repository+", schedule: "+distantSchedule+"}}")
	apply(t, text)
	mustQuery := func(target, what string) {
		t.Helper()
		if _, err := queryText(t, target, "1"); err != nil {
			t.Errorf("right after %s: %v", what, err)
		}
	}
	for range 2 {
		old := dsn(t, name)
		mustRun(t, "role", "rotate", name, "app", "--yes")
		mustQuery(dsn(t, name), "the rotation")
		if _, err := queryText(t, old, "1"); err == nil {
			t.Error("the old password still works")
		}
	}

	// The restart interrupts a backup, unless that is very fast.
	execOnPrimary(t, name, "create table load as select n, md5(n::text) from generate_series(1, 300000) n")
	mustRun(t, "backup", "create", name, "--wait=false")
	mustRun(t, "restart", name, "--yes")
	mustQuery(dsn(t, name), "the restart")

	// From here on, backups and archiving fail.
	if err := os.Rename(repository, repository+".gone"); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(repository, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	mustRun(t, "cluster", "pause", name)
	mustRun(t, "restart", name, "--yes", "--wait=false")
	waitForOperation(t, name, model.OpRestart, model.OpPending, "waits for pgctl cluster resume")
	mustChange(t, "operation", "cancel", fmt.Sprint(lastOperation(t, name, model.OpRestart).ID))
	apply(t, strings.Replace(text, "users: {app: []}", "users: {app: [], clerk: []}", 1))
	mustRun(t, "cluster", "resume", name)
	_, _ = runCLI("", "backup", "create", name, "--timeout", "2s")
	eventually(t, "the cluster is degraded", func() (bool, string) {
		status := readStatus(t, name)
		return status.Health == api.LevelDegraded, status.Summary
	})
	mustRun(t, "restart", name, "--yes")
	if n := restartsOf(t, name); n != 2 {
		t.Errorf("%d restarts, although one of three was canceled", n)
	}
	wantOutput(t, mustFail(t, "", "role", "rotate", name, "clerk", "--timeout", "1ns", "--yes"), "1ns")

	mustRun(t, "delete", name, "--confirm", name)
	if countFiles(t, testbed.dir+"/*/data/instances/"+name+"-*/????????/pgdata/postmaster.pid") > 0 {
		t.Error("PostgreSQL still runs after delete")
	}
	mustRun(t, "delete", name, "--confirm", name, "--keep", "0", "--discard-wal")
	if out := mustFail(t, "", "show", name); !strings.Contains(out, "no cluster") {
		t.Errorf("after delete --keep 0: %s", out)
	}
}
