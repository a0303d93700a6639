package e2e

import (
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/pgctl/pgctl/api/pgview"
	"github.com/pgctl/pgctl/lab/browser"
	"github.com/pgctl/pgctl/monitor/load"
)

// formerHistory returns the directory in which a host would have the load history of an instance that has left it.
func formerHistory(t testing.TB, cluster, host string) string {
	data := filepath.Join(testbed.dir, host, "data")
	var streams []string
	eventually(t, host+" samples "+cluster, func() (bool, string) {
		streams, _ = filepath.Glob(filepath.Join(data, "pgview", cluster+"-*"))
		return len(streams) > 0, "no history"
	})
	return filepath.Join(data, "load", "former"+filepath.Ext(streams[0]))
}

// fillHistory records every minute of a busy instance. In each, 100 statements of 300 bytes or more are drawn from 2000
// by Zipf's law, and all other tables are full.
func fillHistory(dir string, from, to time.Time, primary bool) error {
	random := rand.New(rand.NewPCG(1, 1))
	zipf := rand.NewZipf(random, 1.1, 1, 1999)
	queries := make([]string, 2000)
	for n := range queries {
		queries[n] = "select id"
		for len(queries[n]) < 300 {
			queries[n] += fmt.Sprintf(", table%d.column%d", n%40, random.IntN(200))
		}
	}

	w, err := load.NewWriter(dir)
	for at := from; at.Before(to) && err == nil; at = at.Add(time.Minute) {
		busy := int64(30+10*math.Sin(2*math.Pi*float64(at.Unix())/86400)) + random.Int64N(8)
		p := load.NewPeriod(at.UnixMilli(), primary)
		p.Seconds = 60
		p.Cores = 8
		p.Vitals = load.Vitals{
			TransactionTenths: 1200 * busy, TransactionSamples: 60,
			Connections: load.Gauge{Used: busy, Limit: 100},
			Disk:        load.Gauge{Used: 40 << 30, Limit: 96 << 30},
			LagBytes:    random.Int64N(busy << 13), LagSamples: 60,
		}
		for n := range 100 {
			samples := random.Int64N(busy / 5)
			p.Table(pgview.ByQuery).Add(queries[zipf.Uint64()],
				load.Usage{Samples: samples, Calls: random.Int64N(1e4), Rows: random.Int64N(1e5), Micros: samples * 1e6})
			for _, d := range []pgview.Dimension{pgview.ByWait, pgview.ByUser, pgview.ByApplication, pgview.ByDatabase} {
				p.Table(d).Add(string(d)+strconv.Itoa(n%20), load.Usage{Samples: samples})
			}
		}
		err = w.Add(p)
	}
	return err
}

func plotOf(title string) string { return fmt.Sprintf(`$(".chart[aria-label='%s'] .plot")`, title) }

func screenshotThemes(b *browser.Browser, name string) {
	for _, theme := range []string{"dark", "light"} {
		b.Eval(`document.documentElement.dataset.theme = %q`, theme)
		b.Screenshot(name + "-" + theme)
	}
}

// The charts of a cluster with an earlier history that has a gap, and with a real change of the primary.
func TestCharts(t *testing.T) {
	rareCase(t, "console")

	const cluster = "drawn"
	b := browser.Start(t)
	b.Call("Emulation.setTimezoneOverride", browser.Params{"timezoneId": "Asia/Kolkata"}, nil)
	b.Resize(1440, 1300)
	start := time.Now().Truncate(time.Minute)
	apply(t, manifest(cluster, 3))
	instances := readDetail(t, cluster).Instances
	err := errors.Join(
		fillHistory(formerHistory(t, cluster, instances[0].Host), start.Add(-time.Hour), start.Add(-35*time.Minute), true),
		fillHistory(formerHistory(t, cluster, instances[1].Host), start.Add(-20*time.Minute), start, true))
	if err != nil {
		t.Fatal(err)
	}
	mustRun(t, "switchover", cluster, "--yes")
	waitHealthy(t, cluster, 2)
	w := startWriter(t, cluster) // an idle cluster may have no transaction to record
	defer w.Stop()

	b.Open(startCLI(t, "ui", cluster, "--no-browser")())
	checkOverviewCharts(b)
	checkLoadChart(b)
	checkPgviewCharts(b)

	eventually(t, "the primaries have recorded all values", func() (bool, string) {
		out := getJSON[pgview.Load](t, "top", cluster, "--since", start.Format(time.RFC3339))
		return slices.ContainsFunc(out.Points, hasVitals), toJSON(out)
	})
}

func hasVitals(p pgview.LoadPoint) bool {
	return p.Transactions != nil && *p.Transactions > 0 && p.LagBytes != nil &&
		p.Connections != nil && *p.Connections > 0 && *p.MaxConnections == 100 &&
		p.DiskUsedBytes != nil && *p.DiskUsedBytes > 0 && *p.DiskUsedBytes < *p.DiskSizeBytes
}

func checkOverviewCharts(b *browser.Browser) {
	disk := plotOf("Disk")
	b.Await(`$$(".chart").length == 4 && find(".time-mark", "New primary") && find(".y-tick", "GB")`)
	b.Await(`$(".zone").innerText == "UTC+5:30" && $$(".x-tick").length >= 8`)
	b.Await(`!$$("main .bad").some((e) => e.checkVisibility()) && !/WAL position/.test($("main").innerText)`)
	b.Await(`%s.querySelector(".line").getAttribute("d").match(/M/g).length >= 2`, disk)

	b.Hover(0.52, disk)
	b.Await(`find(".tooltip", "No samples") && $$(".chart .cursor").length == 4`)
	b.Hover(0.2, disk)
	b.Await(`/UTC\+5:30.*Used40 GBSize96 GB/.test($(".tooltip").textContent) && find(".legend", "max_connections100")`)
	screenshotThemes(b, "charts-overview")

	b.Drag(0.3, 0.1, disk)
	b.Await(`location.hash.includes("to=") && !$(".chart .gap") && !$(".chart .time-mark")`)
	b.Click(`find("button", "Zoom out")`)
	b.Await(`$(".chart .gap") && find("[aria-pressed=true]", "1h")`)

	b.Resize(420, 1300)
	b.Await(`$$(".chart, .range").every((e) => e.getBoundingClientRect().right <= 420)`)
	b.Screenshot("charts-narrow")
	b.Resize(1440, 900)
	b.Click(`find("summary", "Protocol details")`)
	b.Await(`/WAL position/.test($("main").innerText)`)
	b.Screenshot("charts-protocol")
}

func checkLoadChart(b *browser.Browser) {
	b.Click(`find(".tabs a", "Load")`)
	b.Hover(0.2, plotOf("Active sessions"))
	b.Await(`/select id.*Cores8Total\d/.test($(".tooltip").textContent) && find(".gap", "No samples")`)
	screenshotThemes(b, "charts-load")
}

func checkPgviewCharts(b *browser.Browser) {
	cpu := plotOf("Host CPU")
	b.Click(`find(".tabs a", "pgview")`)
	b.Hover(0.7, cpu)
	b.Await(`/User[\d.]+%%/.test($(".tooltip").textContent) && find(".y-tick", "100%%")`)
	b.Await(`find(".time-mark", "New primary")`)
	screenshotThemes(b, "charts-pgview")

	b.Drag(0.5, 0.9, cpu)
	b.Await(`$("[aria-label=Play]") && !$("[aria-label=Range] [aria-pressed=true]")`)
	b.Click(`find("button", "Zoom out")`)
	b.Await(`find("[aria-pressed=true]", "5m")`)
}

// openChartScript returns the milliseconds from a change of the URL until a chart with data has been painted.
const openChartScript = `await (async () => {
	const began = performance.now();
	location.hash = %q;
	while (!$(".chart :is(.line, .bars)")?.getAttribute("d")) await new Promise(requestAnimationFrame);
	await new Promise((resolve) => setTimeout(resolve));
	return performance.now() - began;
})()`

// BenchmarkCharts compares the times in which Chromium opens the charts of an hour and of 30 days. Each of three hosts
// has every minute of a busy month.
func BenchmarkCharts(b *testing.B) {
	const cluster, rounds = "month", 15
	end := time.Now().Truncate(time.Minute)
	apply(b, manifest(cluster, 3))
	defer purgeCluster(b, cluster)
	fillMonth(b, cluster, end)

	c := console{browser.Start(b), b}
	c.Open(startCLI(b, "ui", cluster, "--no-browser")())
	c.Await(`$(".chart")`)
	for page, tab := range map[string]string{"overview": "", "load": "/load"} {
		times := map[string][]float64{}
		for _, length := range slices.Repeat([]string{"1h", "30d"}, rounds) {
			c.visit("/clusters/" + cluster + "/manifest")
			c.Await(`!$(".chart")`)
			ms, err := strconv.ParseFloat(c.Eval(openChartScript, "/clusters/"+cluster+tab+"?from="+length), 64)
			if err != nil {
				b.Fatal(err)
			}
			times[length] = append(times[length], ms)
		}
		screenshotThemes(c.Browser, "month-"+page)

		for length, all := range times {
			slices.Sort(all)
			b.ReportMetric(all[rounds/2], page+"-"+length+"-ms")
		}
		b.ReportMetric(times["30d"][rounds/2]/times["1h"][rounds/2], page+"-ratio")
	}
	b.ReportMetric(0, "ns/op")
}

// fillMonth gives a cluster of three instances the history of the 30 days before end.
func fillMonth(b *testing.B, cluster string, end time.Time) {
	const month = 30 * 24 * time.Hour
	var dirs []string
	for _, i := range readDetail(b, cluster).Instances {
		dirs = append(dirs, formerHistory(b, cluster, i.Host))
	}

	primary := make(chan error)
	go func() { primary <- fillHistory(dirs[0], end.Add(-month), end, true) }()
	err := fillHistory(dirs[1], end.Add(-month), end, false)
	if err := errors.Join(err, <-primary, os.CopyFS(dirs[2], os.DirFS(dirs[1]))); err != nil {
		b.Fatal(err)
	}

	out := getJSON[pgview.Load](b, "top", cluster, "--since", "30d")
	if float64(out.Seconds) < 0.99*month.Seconds() {
		b.Fatalf("the history has only %d seconds", out.Seconds)
	}
}
