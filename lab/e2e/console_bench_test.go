package e2e

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/lab/browser"
)

// BenchmarkConsole compares the time from a click on Create to a client's first commit with that of pgctl apply,
// for the same three instances. The console's side includes reading the connection string and the password.
func BenchmarkConsole(b *testing.B) {
	c := console{browser.Start(b), b}
	c.Open(startCLI(b, "ui", "--no-browser")())
	c.Await(`find("a", "Create cluster")`)
	purge := func(name string) {
		purgeCluster(b, name)
		eventually(b, name+" is gone", func() (bool, string) {
			clusters := getJSON[[]api.ClusterSummary](b, "list")
			return len(clusters) == 0, fmt.Sprint(clusters)
		})
	}
	fillForm := func(name string) (definition string) {
		c.visit("/create")
		c.set("metadata.name", name)
		c.Await(`find(".dns-name", %q) && find(".summary", "Ready to create")`, name+".")
		return c.text(`$(".yaml").innerText`)
	}
	var ready, clicked, applied time.Duration
	for b.Loop() {
		name := fmt.Sprint("timed", time.Now().Unix())
		definition := fillForm(name + "-cli")
		start := time.Now()
		apply(b, definition)
		applied += time.Since(start)
		purge(name + "-cli")

		fillForm(name)
		start = time.Now()
		c.Click(`find("button", "Create cluster")`)
		c.Await(`find("h1", "is ready")`)
		ready += time.Since(start)
		commit(b, c.awaitConnection(name), "create table first ()")
		clicked += time.Since(start)
		c.visit("/clusters")
		purge(name)
	}
	b.ReportMetric(applied.Seconds()/float64(b.N), "apply-s")
	b.ReportMetric(ready.Seconds()/float64(b.N), "ready-s")
	b.ReportMetric(clicked.Seconds()/float64(b.N), "commit-s")
	b.ReportMetric(float64(clicked)/float64(applied), "ratio")
	b.ReportMetric(0, "ns/op")
}

// BenchmarkPagesOfStoppedFleet opens the console of real daemons with 3 running clusters, and then with 297 stopped
// ones besides. One machine cannot run them all; BenchmarkPagesOfSimulatedFleet gives each of them instances.
func BenchmarkPagesOfStoppedFleet(b *testing.B) {
	mustRun(b, "system", "setting", "set", "team_limits", `{"acme": {"clusters": 300, "ports": 300}}`)
	apply(b, strings.Join([]string{manifest("shop", 3), manifest("billing", 3), manifest("search", 3)}, "---\n"))
	waitHealthy(b, "shop", 2)

	const overview = `$(".instance") && $(".code pre") && $(".chart")`
	browser.CompareFleets(b, startCLI(b, "ui", "--no-browser")(), overview, func() {
		var stopped []string
		for n := range 297 {
			stopped = append(stopped, manifest(fmt.Sprint("app", n), 0))
		}
		for part := range slices.Chunk(stopped, 50) {
			if out, err := runCLI(strings.Join(part, "---\n"), "apply", "-f", "-", "--yes", "--wait=false"); err != nil {
				b.Fatalf("apply: %v\n%s", err, out)
			}
		}
	})
}
