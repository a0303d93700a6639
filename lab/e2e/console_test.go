package e2e

import (
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/pgctl/pgctl/lab/browser"
)

// TestConsole checks the web console in Chromium, and the logs, on one cluster.
func TestConsole(t *testing.T) {
	b := browser.Start(t)
	const cluster = "watched"
	apply(t, watchedManifest(cluster, 3, "15"))
	defer purgeCluster(t, cluster)
	primary, _ := primaryOf(t, cluster)
	standby := cluster + "-0"
	if standby == primary {
		standby = cluster + "-1"
	}
	checkLogsCommand(t, cluster, primary, standby)
	checkLogExport(t, cluster, standby)
	checkTokenLogin(t, b, cluster)

	b.Open(startCLI(t, "ui", cluster, "--no-browser")())
	b.Await(`$(".instance.is-primary").innerText.includes(%q) && $$(".instance").length == 3`, primary)
	b.Await(`$(".code pre").innerText == %q`, strings.TrimSpace(mustRun(t, "dsn", cluster)))
	b.Screenshot("cluster")
	checkLogsPage(t, b, cluster, standby)
	checkLogTable(t, cluster, standby)
}

// TestConsoleOnNewestVersion repeats the checks that depend on the version of PostgreSQL.
func TestConsoleOnNewestVersion(t *testing.T) {
	const cluster = "watchednew"
	version := installNewest(t)
	b := browser.Start(t)
	apply(t, watchedManifest(cluster, 1, version))
	defer purgeCluster(t, cluster)
	primary, _ := primaryOf(t, cluster)
	b.Open(startCLI(t, "ui", cluster, "--no-browser")())
	checkLogsPage(t, b, cluster, primary)
	waitHealthy(t, cluster, 0)
	conn := connectAsAgent(t, cluster, primary)
	if _, err := conn.Exec(t.Context(), "select * from public.postgres_log"); err != nil {
		t.Error(err)
	}
}

func watchedManifest(name string, instances int, version string) string {
	return strings.Replace(manifest(name, instances), `version: "15"`,
		fmt.Sprintf(`version: %q, parameters: {log_destination: csvlog}`, version), 1)
}

// checkTokenLogin signs in at a daemon with the token of another team.
func checkTokenLogin(t *testing.T, b *browser.Browser, cluster string) {
	token, err := os.ReadFile(createToken(t, "console", "--role", "viewer", "--team", "other"))
	if err != nil {
		t.Fatal(err)
	}
	b.Open("https://127.0.0.2:7432/")
	b.Await(`document.activeElement.name == "token"`)
	b.Type("wrong")
	b.Press("Enter")
	b.Await(`find(".notice", "Unknown token")`)
	b.Screenshot("login")
	b.Eval(`$("[name=token]").select()`)
	b.Type(strings.TrimSpace(string(token)))
	b.Press("Enter")
	b.Await(`find("h2", "No clusters yet")`)
	b.Eval(`location.hash = "/clusters/%s/logs"`, cluster)
	b.Await(`find(".notice", "There is no cluster")`)
	b.Press("h")
	b.Await(`find("td", "dev-3") && find(".badge", "leader")`)
	b.Screenshot("hosts")
	mustRun(t, "token", "revoke", "console")
	b.Await(`find("h1", "Sign in")`)
}

const markup = `<img src=x onerror=alert(1)>`

func checkLogsPage(t *testing.T, b *browser.Browser, cluster, instance string) {
	b.Click(`find(".tabs a", "Logs")`)
	b.Await(`$(".log-entry")`)
	raise(t, cluster, instance, "warning", markup)
	b.Await(`find(".log-entry.warn", %q) && !$("main img")`, markup)
	b.Screenshot("logs")
	b.Press("/")
	b.Type("onerror")
	b.Press("Enter")
	b.Await(`$$(".log-entry").length == 1`)
}
