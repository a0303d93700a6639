package e2e

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/pgctl/pgctl/lab/harness"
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

	apply(t, withParameters(manifest(name, 3), harness.QueryLogParameters))
	for range attempts {
		waitHealthy(t, name, 2)
		_, host := primaryOf(t, name)
		fault := time.Now()
		killHost(t, host)
		from := timeOfEvent(t, name, model.EventPrimaryFailed, fault)
		to := timeOfEvent(t, name, model.EventPrimarySteady, fault)

		count := harness.CountQueries(wholeLogs(t), "app", from, to)
		allowed := budget + int(perSecond*to.Sub(from).Seconds())
		t.Logf("%+v in %s; %d queries are allowed", count, to.Sub(from), allowed)
		if count.Queries == 0 {
			t.Fatal("the logs show no query")
		}
		if count.Queries <= allowed {
			return
		}

		mustRun(t, "dev", "start", host)
		waitForHosts(t)
	}
	t.Error("every failover has exceeded the budget")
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
