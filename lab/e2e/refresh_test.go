package e2e

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/model"
)

// stagingOf returns the manifest of a copy of source. more has further fields of spec.clone.
func stagingOf(source, mask, more string) string {
	return manifest(source+"-stg", 1, fmt.Sprintf("clone: {cluster: %s, mask: %q, %s}", source, mask, more))
}

// watchPassword logs in again and again until stop is called, and fails the test if the password is ever refused.
func watchPassword(t *testing.T, dsn string) (stop func()) {
	ctx, cancel := context.WithCancel(t.Context())
	var running sync.WaitGroup
	running.Go(func() {
		for ; ctx.Err() == nil; time.Sleep(20 * time.Millisecond) {
			_, err := queryText(t, dsn, "1")
			if refusal, ok := errors.AsType[*pgconn.PgError](err); ok && refusal.Code == "28P01" {
				t.Errorf("the password was refused: %v", err)
				return
			}
		}
	})

	stop = func() {
		cancel()
		running.Wait()
	}
	t.Cleanup(stop)
	return stop
}

func TestRefresh(t *testing.T) {
	mainPath(t, "backup")

	const source, name = "patients", "patients-stg"
	const mask = "update people set name = 'masked';"
	apply(t, manifest(source, 1, "pgctl: {backup: {repository: "+archiveDir(t)+", schedule: "+distantSchedule+"}}"))
	production := dsn(t, source)
	execAt(t, production, "create table people as select 'real' name")
	mustRun(t, "psql", source, "-U", "postgres", "--", "-c", "create role legacy login password 'of production'")
	mustRun(t, "backup", "create", source)
	apply(t, stagingOf(source, mask, ""))
	staging := dsn(t, name)
	const names = "select string_agg(name, ' ') from people"

	refresh := []string{"cluster", "refresh", name, "--confirm", name}
	stopLogins := watchPassword(t, staging)
	for _, want := range []string{"masked masked", "masked masked masked"} {
		execAt(t, production, "insert into people values ('real')")
		mustRun(t, refresh...)
		if got, err := queryText(t, staging, names); got != want {
			t.Fatalf("with its old address and password, the copy has %q (%v), want %q", got, err, want)
		}
	}
	stopLogins()
	hashes := "select count(*) from pg_authid where rolname = 'legacy' and rolpassword is null"
	wantOutput(t, mustRun(t, "psql", name, "-U", "postgres", "--", "-Atc", hashes), "1")
	eventually(t, "one replaced copy remains, and no draft", func() (bool, string) {
		kept, _ := filepath.Glob(testbed.dir + "/*/data/instances/" + name + "*/*/pgdata")
		return len(kept) == 2, fmt.Sprint(kept)
	})
	if last := getJSON[[]api.Incident](t, "history", name, "--limit", "1"); last[0].Title != "refresh" ||
		last[0].RequestedBy == "" {
		t.Errorf("the history ends with %+v", last)
	}

	apply(t, stagingOf(source, "\nupdate missing set name = 'masked';", ""))
	wantOutput(t, mustFail(t, "", refresh...), "the mask has failed", "line 2")
	waitForResult(t, staging, names, "masked masked masked")

	outsider := createToken(t, "refresher", "--role", "operator", "--team", "ecom")
	wantOutput(t, mustFail(t, "", append(refresh, "--token-file", outsider)...), "no cluster")
	wantOutput(t, mustFail(t, "", "cluster", "refresh", source, "--confirm", source), "not created as a copy")

	mustRun(t, "role", "rotate", name, "app", "--yes") // the replaced data still has the earlier password
	staging = dsn(t, name)
	stopLogins = watchPassword(t, staging)
	mustRun(t, "restore", name, "--revert", "--confirm", name)
	waitForResult(t, staging, names, "masked masked")
	stopLogins()
}

// The source has no backups, and the copy has a standby.
func TestScheduledRefresh(t *testing.T) {
	rareCase(t, "backup")

	const source, name = "visits", "visits-stg"
	apply(t, manifest(source, 1))
	execAt(t, dsn(t, source), "create table people as select 'real' name")
	text := stagingOf(source, "update people set name = 'masked';", `refresh: "* * * * *"`)
	apply(t, strings.Replace(text, "numberOfInstances: 1", "numberOfInstances: 2", 1))
	execAt(t, dsn(t, source), "insert into people values ('real')")

	eventuallyWithin(t, 3*waitTimeout, "the schedule has refreshed the copy", func() (bool, string) {
		all := getJSON[[]model.Operation](t, "operation", "list", name)
		for _, op := range all {
			if op.Kind == model.OpRefresh && op.Phase == model.OpSucceeded {
				return true, ""
			}
		}
		return false, toJSON(all)
	})
	waitForResult(t, dsn(t, name), "select string_agg(name, ' ') from people", "masked masked")
	waitHealthy(t, name, 1)
}

// The host of the temporary cluster is lost while the mask runs, and stays away.
func TestRefreshOutlivesItsTemporaryCluster(t *testing.T) {
	rareCase(t, "backup")

	const source, name = "wards", "wards-stg"
	const names = "select string_agg(name, ' ') from people"
	apply(t, manifest(source, 1))
	execAt(t, dsn(t, source), "create table people as select 'real' name")
	apply(t, stagingOf(source, "update people set name = 'masked'; select pg_sleep(3);", ""))
	execAt(t, dsn(t, source), "insert into people values ('real')")

	started := getJSON[api.ChangeResult](t, "cluster", "refresh", name, "--confirm", name, "--wait=false")
	operation := func() model.Operation {
		all := getJSON[[]model.Operation](t, "operation", "list", name)
		return all[slices.IndexFunc(all, func(op model.Operation) bool { return op.ID == started.Operation })]
	}
	eventually(t, "the mask runs", func() (bool, string) {
		return strings.Contains(operation().Step, "running the mask"), operation().Step
	})
	lost := readDetail(t, operation().Target).Instances[0].Host
	for _, cluster := range []string{source, name} {
		if _, host := primaryOf(t, cluster); host == lost {
			t.Fatalf("the temporary cluster shares %s with %s, although a host is empty", host, cluster)
		}
	}
	killHost(t, lost)

	mustRun(t, "operation", "wait", fmt.Sprint(started.Operation))
	waitForResult(t, dsn(t, name), names, "masked masked")
}
