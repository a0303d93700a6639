package e2e

import (
	"errors"
	"os/exec"
	"slices"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5"

	"github.com/pgctl/pgctl/api"
)

// The plan, apply and status say what happens to the instances when parameters change.
func TestParameterChanges(t *testing.T) {
	mainPath(t, "clusters")

	apply(t, tunedManifest(t, "max_prepared_transactions: 4, max_connections: 60"))
	checkWaitCoversAllInstances(t)
	checkExtensionParameters(t)
	checkUnannouncedRestartWaits(t)
	checkRollback(t)
	purgeCluster(t, "tuned")
}

func tunedManifest(t *testing.T, parameters string) string {
	text := strings.Replace(manifest("tuned", 2), "{app: []}", "{app: [SUPERUSER]}", 1)
	return withPostgres(t, text,
		"parameters: {shared_buffers: 16MB, shared_preload_libraries: pg_stat_statements, "+parameters+"}")
}

const tunedParameters = "max_prepared_transactions: 4, max_connections: 50"

// execOnPrimary runs each of statements in one session.
func execOnPrimary(t *testing.T, cluster string, statements ...string) {
	t.Helper()
	conn, err := pgx.Connect(t.Context(), dsn(t, cluster))
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = conn.Close(t.Context()) }()
	for _, sql := range statements {
		if _, err := conn.Exec(t.Context(), sql); err != nil {
			t.Fatalf("%s: %v", sql, err)
		}
	}
}

// restartsOf returns the sum of the restarts that the controller has ordered.
func restartsOf(t *testing.T, cluster string) (n uint64) {
	for _, i := range getJSON[api.ClusterDetail](t, "show", cluster).Instances {
		n += i.Restart
	}
	return n
}

// checkWaitCoversAllInstances lowers a limit, which restarts the primary first and the standby afterwards.
func checkWaitCoversAllInstances(t *testing.T) {
	var targets []string
	for _, i := range getJSON[api.ClusterDetail](t, "show", "tuned").Instances {
		targets = append(targets, instanceDSN(t, "tuned", i.Host))
	}
	apply(t, tunedManifest(t, tunedParameters))
	for _, target := range targets {
		if got, err := queryText(t, target, "SELECT current_setting('max_connections')"); got != "50" {
			t.Errorf("max_connections right after apply: %s, %v", got, err)
		}
	}
}

func checkExtensionParameters(t *testing.T) {
	with := func(more string) string { return tunedManifest(t, tunedParameters+", "+more) }
	for parameter, want := range map[string]string{
		"pg_stat_statements.max: 8000":        "pg_stat_statements.max (restart)",
		"pg_stat_statements.track: sometimes": "top, all",
		"session_preload_libraries: nothing":  "library nothing is not installed on dev-",
	} {
		if out := mustFail(t, with(parameter), "apply", "-f", "-"); !strings.Contains(out, want) {
			t.Errorf("%s: output lacks %q: %s", parameter, want, out)
		}
	}
	// No session can try this value, so only the reload shows that it is invalid.
	invalid := with("pg_stat_statements.save: maybe")
	out := mustFail(t, invalid, "apply", "-f", "-")
	if !containsAll(out, []string{"(reload)", "does not run with the declared settings: pg_stat_statements.save"}) {
		t.Errorf("apply of an invalid value: %s", out)
	}
	out, err := runCLI(invalid, "diff", "-f", "-")
	if exit, ok := errors.AsType[*exec.ExitError](err); !ok || exit.ExitCode() != 10 || !strings.Contains(out, ".save") {
		t.Errorf("diff: %v\n%s", err, out)
	}
	apply(t, tunedManifest(t, tunedParameters))
}

func checkUnannouncedRestartWaits(t *testing.T) {
	before := restartsOf(t, "tuned")
	epoch := epochOf(t, "tuned")
	execOnPrimary(t, "tuned", "ALTER SYSTEM SET work_mem = '1MB'", "ALTER SYSTEM SET max_files_per_process = 900",
		"SELECT pg_reload_conf()")
	text := tunedManifest(t, tunedParameters+", work_mem: 48MB")
	apply(t, text) // the pending restart is not part of it
	out := mustFail(t, "", "status", "tuned")
	if !containsAll(out, []string{"no plan announced", "max_files_per_process", "restart tuned --pending"}) {
		t.Errorf("status after ALTER SYSTEM: %s", out)
	}
	waitForSetting(t, "tuned", "work_mem", "48MB")
	execOnPrimary(t, "tuned", "ALTER SYSTEM RESET ALL", "SELECT pg_reload_conf()")
	apply(t, tunedManifest(t, tunedParameters))
	if restartsOf(t, "tuned") != before || epochOf(t, "tuned") != epoch {
		t.Error("ALTER SYSTEM caused a restart")
	}
}

func checkRollback(t *testing.T) {
	const lowered = "max_connections: 50"
	prepare := []string{"BEGIN", "CREATE TABLE sale()", "PREPARE TRANSACTION 'forgotten'"}
	execOnPrimary(t, "tuned", prepare...)
	if out := mustFail(t, tunedManifest(t, lowered), "apply", "-f", "-", "--yes"); !strings.Contains(out, "'forgotten'") {
		t.Errorf("the refusal does not name the transaction: %s", out)
	}
	execOnPrimary(t, "tuned", "ROLLBACK PREPARED 'forgotten'")

	// The transaction is prepared between the plan and the restart.
	before := restartsOf(t, "tuned")
	epoch := epochOf(t, "tuned")
	mustRun(t, "cluster", "pause", "tuned")
	if out, err := runCLI(tunedManifest(t, lowered), "apply", "-f", "-", "--yes", "--wait=false"); err != nil {
		t.Fatalf("apply: %v\n%s", err, out)
	}
	execOnPrimary(t, "tuned", prepare...)
	mustRun(t, "cluster", "resume", "tuned")
	eventually(t, "only the rollback is left", func() (bool, string) {
		status := readStatus(t, "tuned")
		return len(status.Problems) == 1 && status.Summary == "the change of max_prepared_transactions was rolled back" &&
			strings.Contains(status.Problems[0].Reason, "maximum number of prepared transactions"), status.Summary
	})
	waitForSetting(t, "tuned", "max_prepared_transactions", "4")
	if restarts, now := restartsOf(t, "tuned")-before, epochOf(t, "tuned"); restarts != 1 || now != epoch {
		t.Errorf("%d restarts, epoch %d instead of %d; want one restart and no failover", restarts, now, epoch)
	}

	// This change stops the standby, which restarts first.
	primary, _ := primaryOf(t, "tuned")
	kinds := eventKinds(t, "tuned", primary)
	out := mustFail(t, tunedManifest(t, tunedParameters+", superuser_reserved_connections: 55"),
		"apply", "-f", "-", "--yes")
	if !strings.Contains(out, "tuned: the change of superuser_reserved_connections was rolled back: ") {
		t.Errorf("apply of a change that stops the standby: %s", out)
	}
	if slices.Contains(eventKinds(t, "tuned", primary)[len(kinds):], "instance.restart") || epochOf(t, "tuned") != epoch {
		t.Error("the change was tried on the primary")
	}
	apply(t, tunedManifest(t, tunedParameters))
}

// The plan cannot foresee every failure of a first start. The status must then always give the cause.
func TestStatusNamesCauseOfFailedCreation(t *testing.T) {
	rareCase(t, "clusters")

	text := withPostgres(t, manifest("silo", 1), "parameters: {shared_preload_libraries: /opt/grain_meter}")
	if out, err := runCLI(text, "apply", "-f", "-", "--wait=false"); err != nil {
		t.Fatalf("apply: %v\n%s", err, out)
	}
	namesCause := func() (bool, string) {
		out, _ := runCLI("", "status", "silo")
		return strings.Contains(out, "grain_meter"), out
	}
	eventually(t, "the status names the library", namesCause)
	eventually(t, "further starts have failed", func() (bool, string) {
		if ok, out := namesCause(); !ok {
			t.Fatalf("the status no longer names the library:\n%s", out)
		}
		return slices.Contains(eventKinds(t, "silo", "silo-0"), "step.failed"), "no step.failed event"
	})
	apply(t, manifest("silo", 1))
	purgeCluster(t, "silo")
}
