package e2e

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"sync"
	"testing"

	"github.com/jackc/pgx/v5"
	"golang.org/x/sys/unix"

	"github.com/pgctl/pgctl/lab/browser"
)

// TestConsole checks the web console in Chromium, and the logs, on one cluster.
func TestConsole(t *testing.T) {
	mainPath(t, "console")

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
	checkPgviewPage(t, b, cluster, primary)
}

// TestConsoleOnNewestVersion repeats the checks that depend on the version of PostgreSQL.
func TestConsoleOnNewestVersion(t *testing.T) {
	rareCase(t, "console")

	const cluster = "watchednew"
	version := installNewest(t)
	b := browser.Start(t)
	apply(t, watchedManifest(cluster, 1, version))
	defer purgeCluster(t, cluster)
	primary, _ := primaryOf(t, cluster)
	b.Open(startCLI(t, "ui", cluster, "--no-browser")())
	checkLogsPage(t, b, cluster, primary)
	conn := connectAsAgent(t, cluster, primary)
	eventually(t, "postgres_log is readable", func() (bool, string) {
		result, err := conn.Exec(t.Context(), "select * from public.postgres_log")
		return result.RowsAffected() > 0, fmt.Sprint(err)
	})
	checkPgviewPage(t, b, cluster, primary)
}

// The page shows what the drills of two backups have found, and why the older one outlives the retention.
func TestConsoleShowsVerdictsAndHolds(t *testing.T) {
	rareCase(t, "console")

	b := browser.Start(t)
	s, _ := newSingleStory(t, "shown")
	proven := s.backups().Backups[0].ID
	awaitVerdict := func(id, verdict string) {
		t.Helper()
		b.Await(`find("tr", %q)?.querySelector(".badge").textContent.startsWith(%q)`, id, verdict)
	}
	b.Open(startCLI(t, "ui", s.name, "--no-browser")())
	b.Await(`find(".tabs a", "Backups")`)
	b.Click(`find(".tabs a", "Backups")`)
	awaitVerdict(proven, "Unproven")
	b.Await(`/next base backup [-\d :]+ UTC.*next scrub [-\d :]+ UTC/.test($("main").textContent)`)
	wantOutput(t, mustRun(t, "status", s.name), "next: ", "backup 2", "scrub 2")
	mustRun(t, "backup", "verify", s.name)
	awaitVerdict(proven, "Proven")

	s.disorderIndex()
	bad := s.backUp().ID
	b.Await(`find(".notice", %q)?.innerText.includes("passed a drill")`, "Backup "+proven+" is held")
	mustFail(t, "", "backup", "verify", s.name, bad)
	awaitVerdict(bad, "Bad")
	b.Await(`find(".notice", %q)?.innerText.includes("pg_amcheck")`, "Backup "+bad+" is unusable")
	b.Screenshot("verdicts")
}

func watchedManifest(name string, instances int, version string) string {
	return strings.Replace(manifest(name, instances), `version: "15"`,
		fmt.Sprintf(`version: %q, parameters: {log_destination: csvlog, log_rotation_size: 16MB}`, version), 1)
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
	b.Await(`find("td", "dev-3") && find(".badge", "leader") && find("td", "Host dev-3")`)
	b.Screenshot("hosts")
	mustRun(t, "access", "token", "revoke", "console", "--yes")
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

// session is a client connection whose statement runs until the load is stopped.
type session struct {
	pid  uint32
	done chan error
}

// startLoad starts pgbench, a chain of three sessions that wait for one another, and a heavy writer.
func startLoad(t *testing.T, cluster string) (chain []session, writer session, stop func()) {
	ctx, cancel := context.WithCancel(t.Context())
	var wg sync.WaitGroup
	stop = func() { cancel(); wg.Wait() }
	t.Cleanup(stop)
	target := dsn(t, cluster)
	start := func(first, endless string) session {
		conn, err := pgx.Connect(ctx, target)
		if err == nil {
			_, err = conn.Exec(ctx, first)
		}
		if err != nil {
			t.Fatal(err)
		}
		s := session{conn.PgConn().PID(), make(chan error, 1)}
		wg.Go(func() {
			defer conn.Close(context.Background())
			for err = nil; err == nil && endless != ""; {
				_, err = conn.Exec(ctx, endless)
			}
			s.done <- err
			<-ctx.Done()
		})
		return s
	}
	if out, err := exec.Command("pgbench", "--initialize", "--quiet", target).CombinedOutput(); err != nil {
		t.Fatalf("pgbench: %v\n%s", err, out)
	}
	pgbench := exec.CommandContext(ctx, "pgbench", "--client=4", "--rate=50", "--time=600", "--no-vacuum", target)
	startCommand(t, pgbench)
	start("create table stock as select id, 0 as n from generate_series(1, 2) id", "")
	chain = []session{
		start("begin; update stock set n = 1 where id = 1 /* "+markup+" */", ""),
		start("begin; update stock set n = 2 where id = 2", "update stock set n = 2 where id = 1"),
		start("begin", "update stock set n = 3 where id = 2"),
	}
	writer = start("create unlogged table import (id int, payload text); set synchronous_commit = off",
		"truncate import; insert into import select i, md5(i::text) from generate_series(1, 200000) i")
	return chain, writer, stop
}

// checkPgviewPage ends by killing the primary.
func checkPgviewPage(t *testing.T, b *browser.Browser, cluster, primary string) {
	chain, writer, stopLoad := startLoad(t, cluster)
	defer stopLoad()
	b.Click(`find(".tabs a", "pgview")`)

	const rows = `$$(".processes tbody tr")`
	row := func(s session) string {
		return fmt.Sprintf(`%s.find((r) => r.cells[0].innerText.trim() == %d)`, rows, s.pid)
	}
	chainIsShown := fmt.Sprintf(`((r) => r.innerText.includes("blocks 2") && r.innerText.includes(%q) &&
		r.nextSibling == %s && r.nextSibling.innerText.includes("waits for %d") &&
		r.nextSibling.nextSibling == %s && r.nextSibling.nextSibling.innerText.includes("waits for %d"))(%s)`,
		markup, row(chain[1]), chain[0].pid, row(chain[2]), chain[1].pid, row(chain[0]))
	b.Await("%s", chainIsShown)
	waitForResult(t, dsn(t, cluster), fmt.Sprintf("select pg_blocking_pids(%d) || pg_blocking_pids(%d)",
		chain[1].pid, chain[2].pid), fmt.Sprintf("{%d,%d}", chain[0].pid, chain[1].pid))
	b.Await(`/^\d+ \/ \d+ of maximum 100$/.test($(".connections").innerText) && !$("main img")`)
	b.Await(`$$(".chart .line").some((line) => line.getAttribute("d").includes("L"))`)
	b.Screenshot("pgview")

	// The kernel counts no writes to a file system in memory.
	column := "Write"
	fs := unix.Statfs_t{}
	if err := unix.Statfs(testbed.dir, &fs); err != nil || fs.Type == unix.TMPFS_MAGIC {
		column = "utime"
	}
	b.Await(`find(".processes th button", %q)`, column)        // it appears with the first value above zero
	b.Eval(`find(".processes th button", %q).focus()`, column) // the columns move too much for the mouse
	b.Press("Enter")
	b.Await(`%s[0] == %s && parseFloat(%[1]s[0].querySelector(".%[3]s").innerText) > 0`,
		rows, row(writer), strings.ToLower(column))
	b.Await(`!find(".processes td", "checkpointer")`)
	b.Press("n")
	b.Await(`find(".processes td", "checkpointer")`)
	b.Press("n")
	b.Press("/")
	b.Type("stock set n = 3") // each word is matched by itself, and all but the first also match pgbench
	b.Await(`%s.length == 3 && %s`, rows, chainIsShown)
	b.Press("Escape")
	moment := b.Eval(`$(".moment").value`)
	b.Await(`Date.parse($(".moment").value) >= Date.parse(%s) + 2000`, moment) // the chain outlasts that second

	b.Await("%s", row(chain[2]))
	b.Eval(`%s.querySelector("button").focus()`, row(chain[2]))
	b.Press("Enter")
	b.Click(`find("dialog button", "Cancel query")`)
	b.Await(`$("dialog button.danger")`)
	b.Screenshot("cancel")
	if len(chain[2].done) > 0 {
		t.Error("the statement ended before the confirmation")
	}
	b.Click(`$("dialog button.danger")`)
	b.Await(`$("dialog .notice.good")`)
	if err := <-chain[2].done; !strings.Contains(err.Error(), "57014") {
		t.Errorf("the canceled statement returned %v", err)
	}
	b.Press("Escape")
	eventually(t, "the cancellation is audited", func() (bool, string) {
		audit := mustRun(t, "events", cluster, "--audit")
		return strings.Contains(audit, fmt.Sprintf("/processes/%d/cancel", chain[2].pid)), audit
	})

	// After a crash, the slider leads back to the lock chain.
	killPostmaster(t, cluster, primary)
	stopLoad()
	b.Eval(`location.hash = "/clusters/%s/pgview?instance=%s"`, cluster, primary)
	b.Await(`$(".chart") && $(".processes") && !$(".blocker") && !$("input[type=search]").value`)
	b.Eval(`((slider) => {
		slider.value = Date.parse(%s) + 999;
		slider.dispatchEvent(new Event("input"));
	})($("[type=range]"))`, moment)
	b.Await(`%s && $(".moment").value == %s && location.hash.includes("at=")`, chainIsShown, moment)
	b.Press("ArrowLeft")
	b.Await(`Date.parse($(".moment").value) == Date.parse(%s) - 1000`, moment)
	b.Press(" ")
	b.Await(`Date.parse($(".moment").value) > Date.parse(%s) && $("[aria-label=Pause]")`, moment)
	b.ClickAt(0.02, `$("[type=range]")`)
	b.Await(`Date.parse($(".moment").value) < Date.parse(%s) && $("[aria-label=Play]")`, moment)
	b.Press("l")
	b.Await(`$(".live").ariaPressed == "true" && $(".processes") && !$(".blocker")`)
}
