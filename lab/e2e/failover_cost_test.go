package e2e

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/pgctl/pgctl/model"
)

// Fallback polls and samplers go on during a failover, so one that an overloaded machine drags out may send more.
// Polling sent ten times that allowance.
func TestFailoverQueryBudget(t *testing.T) {
	rareCase(t, "ha")
	const (
		name      = "frugal"
		budget    = 25
		perSecond = 25
		attempts  = 3 // an audit, which comes every few seconds, can fall into a failover
	)

	apply(t, manifest(name, 3))
	for range attempts {
		waitHealthy(t, name, 2)
		_, host := primaryOf(t, name)
		var backends []string
		for _, standby := range standbysOf(t, name) {
			conn := connectAsAgent(t, name, standby.Name)
			backends = append(backends, textOf(t, conn,
				"select min(pid)::text from pg_stat_activity where application_name = 'pgctl-agent'"))
		}

		before := countWaits(t, backends)
		fault := time.Now()
		killHost(t, host)
		timeOfEvent(t, name, model.EventPrimarySteady, fault)

		queries := countWaits(t, backends) - before
		allowed := budget + int(perSecond*time.Since(fault).Seconds())
		t.Logf("%d queries in %s; %d are allowed", queries, time.Since(fault), allowed)
		if queries == 0 {
			t.Fatal("the agents have sent no query")
		}
		if queries <= allowed {
			return
		}

		mustRun(t, "dev", "start", host)
		waitForHosts(t)
	}
	t.Error("every failover has exceeded the budget")
}

// countWaits returns how often the backends with the given PIDs have gone to sleep, as each does after a query.
func countWaits(t *testing.T, pids []string) (waits int) {
	t.Helper()
	for _, pid := range pids {
		status, err := os.ReadFile("/proc/" + pid + "/status")
		_, count, _ := strings.Cut(string(status), "\nvoluntary_ctxt_switches:")
		var n int
		if _, scanErr := fmt.Sscan(count, &n); scanErr != nil {
			t.Fatalf("backend %s: %v", pid, errors.Join(err, scanErr))
		}
		waits += n
	}
	return waits
}

// timeOfEvent waits for the first event of a kind after a time.
func timeOfEvent(t *testing.T, cluster string, kind model.EventKind, after time.Time) (at time.Time) {
	t.Helper()
	eventually(t, "event "+kind.String(), func() (bool, string) {
		for _, e := range events(t, cluster) {
			if e.Kind == kind && e.At.After(after) {
				at = e.At
				return true, ""
			}
		}
		return false, "none yet"
	})
	return at
}

// wholeLogs returns the logs of all instances.
func wholeLogs(t *testing.T) string {
	t.Helper()
	var logs []byte
	files, _ := filepath.Glob(testbed.dir + "/*/data/instances/*/*/log/postgresql.log") // well formed
	for _, file := range files {
		text, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		logs = append(logs, text...)
	}
	return string(logs)
}
