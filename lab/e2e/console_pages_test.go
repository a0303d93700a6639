package e2e

import (
	"context"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/lab/browser"
	"github.com/pgctl/pgctl/lab/harness"
)

// A situation is a state of the cluster shop, and what the console must make of it.
type situation struct {
	name   string
	health string            // in the header of each of the cluster's tabs; empty for any
	says   map[string]string // regular expressions for the text of pages, by route
	calm   bool              // nothing may be red
}

// TestConsolePages opens every route of the console while a cluster is healthy, degraded and down, after its failover,
// and without a quorum. With PGCTL_SCREENSHOTS, it saves each page as SITUATION-PAGE.png.
func TestConsolePages(t *testing.T) {
	rareCase(t, "console")

	c := console{browser.Start(t), t}
	mustRun(t, "system", "setting", "set", "backup_repository", archiveDir(t))
	apply(t, manifest("shop", 3))
	w := startWriter(t, "shop")
	defer w.Stop()
	waitRestorable(t, "shop")
	waitHealthy(t, "shop", 2)
	primary, primaryHost := primaryOf(t, "shop")
	standby := "shop-0"
	if standby == primary {
		standby = "shop-1"
	}
	standbyHost := hostOf(t, "shop", standby)

	c.Open(startCLI(t, "ui", "--no-browser")())
	c.Await(`find("td", "shop")`)
	c.checkPages(situation{name: "healthy", health: "Healthy", calm: true, says: map[string]string{
		"/clusters":                `shop\s+Healthy`,
		"/hosts":                   "4 of 4",
		"/operations":              `backup\s+succeeded`,
		"/create":                  "3 instances .* backed up",
		"/clusters/:name":          "3 of 3 instances",
		"/clusters/:name/progress": "shop is ready",
		"/clusters/:name/manifest": "numberOfInstances: 3",
		"/clusters/:name/clients":  `app\s+app`,
	}})

	killHost(t, standbyHost)
	waitForHealth(t, "shop", api.LevelDegraded)
	c.checkPages(situation{name: "degraded", health: "Degraded", says: map[string]string{
		"/clusters":            `shop\s+Degraded`,
		"/hosts":               "3 of 4",
		"/clusters/:name":      "(?i)start host " + standbyHost,
		"/clusters/:name/logs": "Entries of " + standby + " are missing",
	}})

	mustRun(t, "dev", "start", standbyHost)
	waitHealthy(t, "shop", 2)
	mustRun(t, "cluster", "pause", "shop")
	killHost(t, primaryHost)
	waitForHealth(t, "shop", api.LevelDown)
	c.checkPages(situation{name: "down", health: "Down", says: map[string]string{
		"/clusters":                `shop\s+Down`,
		"/hosts":                   primaryHost + `\s+(Unreachable|Daemon stopped)`,
		"/clusters/:name":          "pgctl (resume|failover) shop",
		"/clusters/:name/progress": "shop is down",
		"/clusters/:name/history":  "Still going on",
		"/clusters/:name/pgview":   "(?i)host " + primaryHost,
	}})

	mustRun(t, "cluster", "resume", "shop")
	waitForWrites(t, w)
	mustRun(t, "dev", "start", primaryHost)
	waitHealthy(t, "shop", 2)
	c.checkPages(situation{name: "recovered", health: "Healthy", says: map[string]string{
		"/clusters/:name":         "3 of 3 instances",
		"/clusters/:name/history": "(?is)failover.*" + primaryHost,
		"/clusters/:name/pgview":  "Processes",
		"/clusters/:name/load":    "Active sessions",
	}})

	for _, server := range getJSON[api.Servers](t, "system", "raft", "list").Servers[1:] {
		killHost(t, server.Name)
	}
	c.checkPages(situation{name: "minority", says: map[string]string{
		"/clusters":       "need a quorum",
		"/hosts":          `servers up\s+1 of 3`,
		"/clusters/:name": "need a quorum",
	}})

	c.Open(c.text(`find("a", "Runbook: quorum-lost").href`))
	c.Await(`find("main", "pgctl system raft recover")`)
	c.ScreenshotPage("minority-runbook", "light")
}

func waitRestorable(t *testing.T, cluster string) {
	t.Helper()
	eventually(t, cluster+" can be restored", func() (bool, string) {
		status := readStatus(t, cluster)
		return len(status.Windows) > 0, status.Summary
	})
}

func waitForHealth(t *testing.T, cluster string, want api.Level) {
	t.Helper()
	eventually(t, fmt.Sprint(cluster, " is ", want), func() (bool, string) {
		status := readStatus(t, cluster)
		return status.Health == want, status.Summary
	})
}

// routeParameters fills in the parameters of the console's routes.
var routeParameters = strings.NewReplacer(":name", "shop")

func (c console) checkPages(s situation) {
	routes := strings.Fields(c.text(`(await import("./js/routes.js")).routes.map((route) => route.path).join(" ")`))
	for route := range s.says {
		if !slices.Contains(routes, route) {
			c.t.Fatalf("the console has no route %s", route)
		}
	}

	for _, route := range routes {
		path := routeParameters.Replace(route)
		if strings.Contains(path, ":") {
			c.t.Fatalf("routeParameters lacks a parameter of %s", route)
		}

		c.visit(path)
		err := harness.Poll(c.t.Context(), waitTimeout/2, s.name+" "+path, func(context.Context) error {
			c.AwaitResponses()
			return c.pageFault(s, route)
		})
		if err != nil {
			c.t.Errorf("%v\nthe page shows: %.1500q", err, c.text(`document.body.innerText`))
		}

		name := s.name + strings.ReplaceAll(path, "/", "-")
		c.ScreenshotPage(name, "light")
		if s.says[route] != "" {
			c.ScreenshotPage(name+"-dark", "dark")
		}
	}
}

var (
	unfinishedText = regexp.MustCompile(`.*(Loading…|Planning…|undefined|NaN|Infinity|Invalid Date|\[object).*`)
	internalText   = regexp.MustCompile(`(?i).*(\bepoch\b|incarnation|dial tcp|context deadline).*`)
)

// pageFault returns what is wrong with the page that is shown, or nil.
func (c console) pageFault(s situation, route string) error {
	text := c.text(`$("main").innerText`)
	health := c.text(`$(".page-header .badge")?.innerText ?? ""`)
	red := c.text(`$$("main .bad:not(.log-entry)").find((e) => e.checkVisibility())?.parentNode.outerHTML ?? ""`)
	content := c.Eval(`Boolean($("main h1") && $("main :is(.card, .notice, .empty)"))`)
	quotesDaemon := route == "/events"

	switch {
	case content != "true":
		return errors.New("it is empty")
	case unfinishedText.MatchString(text):
		return fmt.Errorf("it says %q", unfinishedText.FindString(text))
	case !quotesDaemon && internalText.MatchString(text):
		return fmt.Errorf("a stranger would not understand %q", internalText.FindString(text))
	case !regexp.MustCompile(s.says[route]).MatchString(text):
		return fmt.Errorf("it does not say %q", s.says[route])
	case s.health != "" && health != s.health && c.Eval(`Boolean($(".tabs"))`) == "true":
		return fmt.Errorf("the health is %q, want %q", health, s.health)
	case s.calm && red != "":
		return fmt.Errorf("something is red in %.300s", red)
	case c.Eval(`document.documentElement.scrollWidth > innerWidth`) == "true":
		return errors.New("it is wider than the window")
	}
	return nil
}
