package e2e

import (
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pgctl/pgctl/api/pgview"
	"github.com/pgctl/pgctl/lab/browser"
	"github.com/pgctl/pgctl/lab/harness"
	"github.com/pgctl/pgctl/model"
)

// nextMinute waits for the end of the history's current period, and returns it.
func nextMinute() time.Time {
	end := time.Now().Truncate(time.Minute).Add(time.Minute)
	time.Sleep(time.Until(end) + time.Second)
	return end
}

// An index is dropped, and the cluster switches over. The comparison of the minutes before and after puts the query
// that has become slow first, although another takes more time in both.
func TestLoadHistoryFindsDroppedIndex(t *testing.T) {
	mainPath(t, "monitoring")

	const cluster, slowed = "busy", "select note from orders where customer = ?"
	b := browser.Start(t)
	text := manifest(cluster, 2)
	apply(t, text)
	defer purgeCluster(t, cluster)
	target := dsn(t, cluster) + patientLogin
	psql := func(sql string) {
		if out, err := exec.Command("psql", target, "-c", sql).CombinedOutput(); err != nil {
			t.Fatalf("%v\n%s", err, out)
		}
	}
	psql(`create table orders as select n as customer, md5(n::text) as note from generate_series(1, 200000) n;
		create index by_customer on orders (customer); analyze orders`)
	script := filepath.Join(t.TempDir(), "script")
	err := os.WriteFile(script, []byte("\\set n random(1, 1000)\nselect note from orders where customer = :n;\n"+
		"select pg_sleep(0.2);\n"), 0o600)
	if err != nil {
		t.Fatal(err)
	}
	startClients := func() { // they end when their primary does
		startCommand(t, exec.Command("pgbench", "--client=4", "--rate=5", "--time=600", "--no-vacuum", "-f", script, target))
	}
	startClients()
	nextMinute() // ends with the first reading of pg_stat_statements
	dropped := nextMinute()
	psql("drop index by_customer")
	apply(t, withPostgres(t, text, "parameters: {work_mem: 5MB}"))
	mustRun(t, "switchover", cluster, "--yes")
	startClients()
	end := nextMinute()

	var out pgview.Load
	eventually(t, "both primaries have saved the last minute", func() (bool, string) {
		text := mustRun(t, "top", cluster, "--since", dropped.Format(time.RFC3339), "--until", end.Format(time.RFC3339),
			"--compare", "1m", "-o", "json")
		return harness.DecodeOutput([]byte(text), &out) == nil && out.Seconds > 40, text
	})
	if r := out.Rows[0]; r.Name != slowed || r.Before.Calls == 0 || r.TimeMs/r.Calls < 10*r.Before.TimeMs/r.Before.Calls {
		t.Errorf("the comparison: %s", toJSON(out))
	}
	if p := out.Points[0]; !hasVitals(p) || *p.Connections < 5 || *p.Transactions < 5 {
		t.Errorf("the minute of the switchover, with 4 clients and 10 transactions a second: %s", toJSON(p))
	}
	report := mustRun(t, "top", cluster, "--since", "10m", "--by", "wait")
	wantOutput(t, report, "Timeout:PgSleep", "changed spec.postgresql.parameters.work_mem", "new primary")
	t.Log(report, mustRun(t, "top", cluster, "--since", "1m", "--compare", "1m"), mustRun(t, "list"))

	b.Open(startCLI(t, "ui", cluster, "--no-browser")())
	b.Await(`/on \d+ core/.test($(".glance").innerText)`)
	b.Screenshot("overview")
	b.Click(`find(".tabs a", "Load")`)
	b.Click(`find(".toolbar button", "15m")`)
	b.Await(`$(".load-rows tbody tr").innerText.includes("pg_sleep") && $$(".chart .time-mark").length == 2 &&
		$(".chart .gap") && $(".chart .bars").getAttribute("d")`)
	b.Screenshot("load")
	b.Eval(`location.hash = "/clusters/%s/load?from=%s&to=%s"`, cluster,
		dropped.Add(-time.Minute).UTC().Format(time.RFC3339), end.UTC().Format(time.RFC3339))
	b.Await(`$(".load-rows") && !$(".chart .gap")`)
	b.ClickAt(0.75, `$(".chart .plot")`)
	b.Await(`location.hash.includes(encodeURIComponent(%q))`, dropped.UTC().Format("2006-01-02T15:04:05.000Z"))
	b.Eval(`((s) => { s.value = "previous"; s.dispatchEvent(new Event("change")); })($("[aria-label=Comparison]"))`)
	b.Await(`find("h2", "Greatest changes") && $(".load-rows tbody tr").innerText.includes(%q)`, slowed)
	b.Screenshot("load-compared")
	b.Press("c")
	b.Await(`/\d \/ \d+/.test(find("tbody tr", %q).innerText)`, cluster)
	b.Screenshot("fleet")

	if refusal := mustFail(t, "", "top", cluster, "--since", "40d"); !strings.Contains(refusal, "31 days") {
		t.Error(refusal)
	}
}

// A query keeps one history through a major upgrade. While the host that recorded it is down, the range is a gap with
// a warning, not an idle time.
func TestLoadHistoryThroughUpgradeAndHostLoss(t *testing.T) {
	rareCase(t, "monitoring")

	const cluster, query = "aged", "select pg_sleep(?)"
	installForUpgrade(t, binOf(t, 18))
	text := manifest(cluster, 3)
	apply(t, atVersion(text, 16))
	script := filepath.Join(t.TempDir(), "script")
	if err := os.WriteFile(script, []byte("select pg_sleep(0.2);\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	read := func(from, to time.Time) (out pgview.Load, row pgview.LoadRow) {
		out = getJSON[pgview.Load](t, "top", cluster,
			"--since", from.Format(time.RFC3339), "--until", to.Format(time.RFC3339))
		if n := slices.IndexFunc(out.Rows, func(r pgview.LoadRow) bool { return r.Name == query }); n >= 0 {
			row = out.Rows[n]
		}
		return out, row
	}
	busyMinute := func() (from, to time.Time) {
		startCommand(t, exec.Command("pgbench", "--time=600", "--no-vacuum", "-f", script, dsn(t, cluster)))
		from = nextMinute()
		to = nextMinute()
		if _, row := read(from, to); row.Calls == 0 { // the first reading of a new server yields none
			to = nextMinute()
		}
		eventually(t, "the minute is saved with its calls", func() (bool, string) {
			out, row := read(from, to)
			return row.Calls > 0, toJSON(out)
		})
		return from, to
	}
	from, _ := busyMinute()
	_, recorder := primaryOf(t, cluster)
	raiseVersion(t, text, 18)
	awaitUpgrade(t, cluster, model.UpgradeCompleted)
	waitHealthy(t, cluster, 2)
	_, to := busyMinute()
	whole, row := read(from, to)
	if whole.Seconds <= 60 || whole.Seconds >= int64(to.Sub(from).Seconds()) || row.Calls == 0 {
		t.Fatalf("the range must have samples of both versions, and a gap for the upgrade: %s", toJSON(whole))
	}
	wantOutput(t, toJSON(whole.Marks), "the upgrade has ended")

	killHost(t, recorder)
	eventually(t, "the lost host's part is a gap", func() (bool, string) {
		out, _ := read(from, to)
		return out.Seconds == 0 && len(out.Points) == 0 &&
			strings.Contains(strings.Join(out.Problems, ""), "host "+recorder), toJSON(out)
	})
	wantOutput(t, mustFallShort(t, "", "top", cluster, "--since", "1h"), "host "+recorder)
	mustRun(t, "dev", "start", recorder)
	eventually(t, "the history is back with the host", func() (bool, string) {
		out, again := read(from, to)
		return out.Seconds == whole.Seconds && again.Calls == row.Calls && len(out.Problems) == 0, toJSON(out)
	})
}
