package e2e

import (
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/internal/gittest"
	"github.com/pgctl/pgctl/lab/browser"
)

// console is a browser that shows the web console.
type console struct {
	*browser.Browser
	t testing.TB
}

func (c console) visit(path string) { c.Eval(`location.hash = %q`, path) }

// set types text into the form's input for a manifest field.
func (c console) set(field, text string) { c.Fill(fmt.Sprintf("[name='%s']", field), text) }

// unfold shows the rest of the form for a new cluster.
func (c console) unfold() { c.t.Helper(); c.activate("summary", "More settings") }

func (c console) choose(selector, value string) {
	c.Await(`$(%q)`, selector)
	c.Eval(`($(%q).value = %q, $(%[1]q).dispatchEvent(new Event("change")))`, selector, value)
}

// activate clicks the element with a text once it is enabled. Unlike the mouse, it cannot miss one that moves.
// It first waits for the next frame, because until then the handlers have the values from before the last input.
func (c console) activate(selector, text string) {
	c.t.Helper()
	c.Await(`await new Promise(requestAnimationFrame) &&
		((e) => e && !e.disabled && (e.click(), true))(find(%q, %q))`, selector, text)
}

func (c console) press(scope, button string) { c.t.Helper(); c.activate(scope+" button", button) }

func (c console) awaitProblem(field, text string) {
	c.t.Helper()
	c.Await(`find("[data-path='%s'] .problem", %q)`, field, text)
}

func (c console) awaitPlan(change string) {
	c.t.Helper()
	c.Await(`find(".plan:not(.stale) .changes", %q)`, change)
}

func (c console) text(expression string) (text string) {
	if err := json.Unmarshal([]byte(c.Eval("%s", expression)), &text); err != nil {
		c.t.Fatal(err)
	}
	return text
}

// act opens an action of the menu, types name if the dialog asks for it, and presses its button.
func (c console) act(item, button, name string) {
	c.t.Helper()
	c.press(".menu", item)
	c.confirm(button, name)
}

func (c console) confirm(button, name string) {
	c.t.Helper()
	if name != "" {
		c.Await(`find("dialog button", %q).disabled`, button)
		c.Fill("[name=confirmation]", name)
	}
	c.press("dialog", button)
	c.Await(`!$("dialog")`)
}

// awaitConnection waits until a new cluster is ready, and returns the connection string that the page gives for pgx.
func (c console) awaitConnection(name string) string {
	c.t.Helper()
	c.Await(`find("h1", %q)`, name+" is ready")
	c.choose("[aria-label=Driver]", "pgx")
	c.press("main", "Include the password")
	c.Await(`/\/\/app:\w/.test($(".code pre").innerText) && !$(".code pre").innerText.includes("keepalives")`)
	return c.text(`$(".code pre").innerText`)
}

// commit runs a statement without retrying, so the cluster must be as ready as the console says.
func commit(t testing.TB, dsn, sql string) {
	t.Helper()
	conn, err := pgx.Connect(t.Context(), dsn)
	if err == nil {
		defer conn.Close(t.Context())
		_, err = conn.Exec(t.Context(), sql)
	}
	if err != nil {
		t.Fatal(err)
	}
}

// TestConsoleManagesClusters takes a cluster from its creation to its deletion in Chromium.
func TestConsoleManagesClusters(t *testing.T) {
	rareCase(t, "console")

	c := console{browser.Start(t), t}
	const name, clone = "ordered", "ordered-clone"
	for key, value := range map[string]string{
		"console.sizes":         `[{"name":"Tiny","cpu":"50m","memory":"256Mi","volume":"1Gi"}]`,
		"console.source_ranges": `[{"name":"Office","ranges":["10.1.0.0/16"]},{"name":"Local","ranges":["127.0.0.0/8"]}]`,
	} {
		mustRun(t, "system", "setting", "set", key, value)
	}

	c.Open(startCLI(t, "ui", "--no-browser")())

	target := createInConsole(t, c, name)
	commit(t, target, "create table t as select 1 as n")
	checkNameIsNotReused(t, c, name)
	editInConsole(t, c, name, target)
	operateInConsole(t, c, name)
	restoreInConsole(t, c, name, clone, target)
	checkKubernetesSource(t, c, name+"-kube")
	checkGitSource(t, c, name+"-git")

	c.visit("/hosts")
	c.Await(`$("td [title$=' reserved'] .meter")`)
	c.Screenshot("hosts")
	c.visit("/clusters/" + clone)
	c.Await(`$("h1").innerText == %q`, clone)
	c.act("Delete", "Delete cluster", clone)
	waitStopped(t, clone)
	c.press(".actions", "Undelete")
	c.confirm("Undelete", "")
	waitHealthy(t, clone, 0)
	checkViewerCannotChange(t, c, name)
	waitHealthy(t, name, 1) // after the restore in place
}

func createInConsole(t *testing.T, c console, name string) (dsn string) {
	repository := archiveDir(t)
	c.activate("a", "Create cluster")
	c.Await(`document.activeElement.name == "metadata.name"`)
	c.Type("Bad_Name")
	c.unfold()
	c.set("spec.volume.size", "plenty")
	c.set("spec.allowedSourceRanges", "10.1.2.3")
	c.awaitProblem("metadata.name", "")
	c.awaitProblem("spec.volume.size", "not a size")
	c.awaitProblem("spec.allowedSourceRanges", "10.1.2.3/32")
	c.Eval(`scrollTo(0, 0)`)
	c.Screenshot("create-problems")

	c.set("metadata.name", name)
	c.set("spec.teamId", "acme")
	c.choose("[name='spec.postgresql.version']", "15")
	c.choose("[name='spec.numberOfInstances']", "2")
	c.set("spec.allowedSourceRanges", "10.2.0.0/16")
	c.set("spec.volume.size", "1Gi")
	c.set("spec.resources.requests.memory", "900Ti")
	c.awaitProblem("spec.resources.requests.memory", "No room")
	c.Await(`find(".yaml", "10.2.0.0/16")`)
	c.activate(".chip", "Local")
	c.activate(".option", "Tiny")
	c.set("spec.pgctl.backup.repository", repository)
	c.set("spec.pgctl.backup.schedule", strings.Trim(distantSchedule, "'"))
	c.press("form", "Add a window")
	day := time.Now().UTC().AddDate(0, 0, 3).Format("Mon") // the window is closed during the test
	c.choose("[aria-label=Day]", day)
	c.Await(`find(".yaml", "%s:02:00-05:00") && find(".summary", "Ready to create")`, day)
	c.Await(`$$(".changes li").some((li) => /^shared_buffers.*Tuned/.test(li.textContent))`)
	c.Await(`$(".dns-name").innerText.startsWith("%s.acme.")`, name)
	planned := c.text(`$$(".chip.host").map((chip) => chip.firstChild.data).join(" ")`)
	c.Eval(`scrollTo(0, 0)`)
	c.Screenshot("create")
	c.Eval(`scrollTo(0, document.body.scrollHeight)`)
	c.Screenshot("create-end")
	c.Resize(390, 844)
	c.Await(`document.documentElement.scrollWidth <= 390`)
	c.Screenshot("create-narrow")
	c.Resize(1440, 900)

	c.Call("Browser.grantPermissions",
		browser.Params{"permissions": []string{"clipboardReadWrite", "clipboardSanitizedWrite"}}, nil)
	c.Click(`find("button", "Copy definition")`)
	c.Await(`find("button", "Copied")`)
	definition := c.text(`await navigator.clipboard.readText()`)

	c.Eval(`(performance.clearResourceTimings(), [1, 2].map(() => find("button", "Create cluster").click()))`)
	c.Await(`$(".steps")`)
	c.Screenshot("progress")
	dsn = c.awaitConnection(name)
	c.Screenshot("ready")
	if n := c.Eval(`performance.getEntries().filter((e) => e.name.endsWith("/apply?revision=0")).length`); n != "1" {
		t.Errorf("a double click sent %s requests", n)
	}
	waitHealthy(t, name, 1)
	if out, err := runCLI(definition, "diff", "-f", "-"); err != nil {
		t.Errorf("the copied definition differs from the cluster: %v\n%s", err, out)
	}
	detail := getJSON[api.ClusterDetail](t, "show", name)
	hosts := slices.Sorted(slices.Values([]string{detail.Instances[0].Host, detail.Instances[1].Host}))
	if planned != strings.Join(hosts, " ") {
		t.Errorf("the plan named the hosts %q, but the cluster has %q", planned, hosts)
	}
	spec := detail.Cluster.Spec
	if spec.Resources.MemoryLimit != 256<<20 || fmt.Sprint(spec.SourceRanges) != "[10.2.0.0/16 127.0.0.0/8]" {
		t.Errorf("the presets were not applied:\n%s", detail.Manifest)
	}
	return dsn
}

func checkNameIsNotReused(t *testing.T, c console, name string) {
	before := getJSON[api.ClusterDetail](t, "show", name).Manifest
	c.visit("/create")
	c.set("metadata.name", name)
	c.awaitProblem("metadata.name", "already exists")
	c.Click(`find("button", "Create cluster")`)
	c.Await(`document.activeElement.name == "metadata.name"`)
	c.activate("a", "Cancel")
	c.Await(`$("h1").innerText == "Clusters"`)
	if after := getJSON[api.ClusterDetail](t, "show", name).Manifest; after != before {
		t.Errorf("the cluster was overwritten:\n%s", after)
	}
}

func editInConsole(t *testing.T, c console, name, target string) {
	c.visit("/clusters/" + name + "/edit")
	c.set("spec.volume.size", "1Mi")
	c.awaitProblem("spec.volume.size", "can only grow")
	c.set("spec.volume.size", "2Gi")
	c.press("form", "Add a parameter")
	c.Await(`document.activeElement.placeholder == "Parameter"`)
	c.Type("lock_timeout")
	c.Fill("[placeholder=Value]", "7s")
	c.awaitPlan("lock_timeout")
	editAccessInConsole(c)

	// The form has no input for labels.
	c.press(".modes", "YAML")
	c.Await(`$("textarea")`)
	c.Fill("textarea", strings.Replace(c.text(`$("textarea").value`), "metadata:", "metadata:\n  labels: {mine: a}", 1))
	c.awaitPlan("labels.mine")
	c.Screenshot("edit-yaml")
	c.press(".modes", "Form")
	c.Await(`find(".yaml .good", "mine: a") && find(".yaml .bad", "size: 1Gi") && $("[name='spec.volume.size']")`)
	c.awaitPlan("labels.mine")
	c.Eval(`scrollTo(0, 0)`)
	c.Screenshot("edit")

	stored := getJSON[api.ClusterDetail](t, "show", name).Manifest
	apply(t, strings.Replace(stored, "metadata:", "metadata:\n  labels: {theirs: b}", 1))
	c.Eval(`find("footer button", "Apply changes").click()`) // disabled if the page has noticed already
	c.press(".summary", "Merge my changes")
	c.Await(`find(".yaml", "theirs: b")`)
	c.awaitPlan("labels.mine")
	c.press("footer", "Apply changes")
	c.Await(`$(".topology") && find(".result", "Applied")`)
	waitForResult(t, target, "current_setting('lock_timeout')", "7s")
	waitForResult(t, target, "SELECT count(*) FROM pg_roles WHERE rolname = 'report'", "1")
	labels := getJSON[api.ClusterDetail](t, "show", name).Cluster.Labels
	if !maps.Equal(labels, map[string]string{"mine": "a", "theirs": "b"}) {
		t.Errorf("labels = %v, want those of both changes", labels)
	}

	c.visit("/clusters/" + name + "/edit")
	c.choose("[name='spec.numberOfInstances']", "1")
	c.press("footer", "Apply changes")
	c.Await(`find("dialog .badge", "remove instance")`)
	c.press("dialog", "Back")
	c.Await(`!$("dialog")`)
	c.activate("a", "Cancel")
	c.Await(`$(".topology")`)
}

// editAccessInConsole adds a user, and turns a pooler on and off again.
func editAccessInConsole(c console) {
	c.press("form", "Add a user")
	c.Await(`document.activeElement.placeholder == "User"`)
	c.Type("report")
	c.awaitPlan("users.report")
	c.activate(".toggle", "Connection pooler for the primary")
	c.Await(`find(".yaml", "enableConnectionPooler")`)
	c.activate(".toggle", "Connection pooler for the primary")
	c.Await(`!find(".yaml", "Pooler")`)
}

func operateInConsole(t *testing.T, c console, name string) {
	backups := func(n int) {
		eventually(t, fmt.Sprint(n, " backups"), func() (bool, string) {
			state := readBackups(t, name)
			return len(state.Backups) >= n && state.Operations == nil, fmt.Sprintf("%+v", state)
		})
	}
	backups(1)
	c.act("Pause", "Pause", "")
	c.Await(`find(".figure", "Paused")`)
	c.act("Resume", "Resume", "")
	waitHealthy(t, name, 1)
	c.Screenshot("overview")
	c.Resize(390, 844)
	c.Await(`document.documentElement.scrollWidth <= 390`)
	c.Screenshot("overview-narrow")
	c.Resize(1440, 900)

	old, _ := primaryOf(t, name)
	c.activate(".tabs a", "pgview")
	c.Await(`$(".processes") && find(".player option:checked", %q)`, old)
	c.Press("a")
	c.Await(`document.activeElement.innerText.startsWith("Switch over")`)
	c.Screenshot("actions")
	c.Press("Enter")
	c.Await(`find("dialog button", "Switch over").disabled`)
	c.activate("dialog .toggle", "Do not wait")
	c.confirm("Switch over", "")
	next := map[string]string{name + "-0": name + "-1", name + "-1": name + "-0"}[old]
	c.Await(`find(".player option:checked", %q) && $(".processes")`, "Primary ("+next+")")
	waitHealthy(t, name, 1)

	moveInConsole(t, c, name, old)
	cancelMoveInConsole(t, c, name, next)

	c.activate(".tabs a", "Backups")
	c.press("main .card > header", "Back up now")
	c.confirm("Back up", "")
	backups(2)
	c.Await(`find(".figure", "Retention") && find(".figure", "Restore drills")`)
	c.press("main td", "Verify")
	c.confirm("Verify", "")
	c.Await(`find(".figure", "Last proven restore").innerText.includes("took")`)
	c.Screenshot("backups")
}

func moveInConsole(t *testing.T, c console, name, standby string) {
	from := hostOf(t, name, standby)
	c.press(".menu", "Move an instance")
	c.choose("dialog [aria-label=Instance]", standby)
	c.Await(`$("dialog [aria-label='New host'] option")`)
	c.Screenshot("move")
	c.press("dialog", "Continue")
	c.Await(`find("dialog li", %q)`, "Remove "+standby+" from "+from)
	c.confirm("Move", "")
	eventually(t, standby+" has left "+from, func() (bool, string) {
		instances := readDetail(t, name).Instances
		return !slices.ContainsFunc(instances, func(i api.InstanceDetail) bool { return i.Host == from }), ""
	})
	waitHealthy(t, name, 1)
}

// cancelMoveInConsole cancels a move of the primary, which cannot finish outside the window.
func cancelMoveInConsole(t *testing.T, c console, name, primary string) {
	c.press(".menu", "Move an instance")
	c.choose("dialog [aria-label=Instance]", primary)
	c.Await(`$("dialog [aria-label='New host'] option")`)
	c.press("dialog", "Continue")
	c.Await(`find("dialog li", "waits for the maintenance window")`)
	c.confirm("Move", "")
	c.act("Cancel the move", "Cancel the move", "")
	eventually(t, "the copy of "+primary+" is removed", func() (bool, string) {
		instances := readDetail(t, name).Instances
		return len(instances) == 2, fmt.Sprint(len(instances), " instances")
	})
	waitHealthy(t, name, 1)
	if current, _ := primaryOf(t, name); current != primary {
		t.Errorf("the primary is %s, want %s", current, primary)
	}
}

func restoreInConsole(t *testing.T, c console, name, clone, target string) {
	// The dialog takes whole seconds.
	moment := time.Now().Truncate(time.Second).Add(time.Second)
	waitForResult(t, target, fmt.Sprintf("now() > to_timestamp(%d)", moment.Unix()), "true")
	commit(t, target, "insert into t values (2)")
	c.press(".menu", "Restore to a time")
	c.Await(`$("dialog [type=datetime-local]")`)
	c.Eval(`((input, value) => (input.value = value, input.dispatchEvent(new Event("input"))))(
		$("dialog [type=datetime-local]"), (await import("./js/components/localtime.js")).LOCAL_TIME.format(%d))`,
		moment.UnixMilli())
	c.activate("dialog .option", "In place")
	c.Screenshot("restore")
	c.press("dialog", "Continue")
	c.Await(`find("dialog .notice", %q) && $("dialog .danger").disabled`, moment.Format(time.DateTime))
	c.Screenshot("restore-plan")
	c.press("dialog", "Back")
	c.activate("dialog .option", "As a new cluster")
	c.press("dialog", "Continue")

	c.unfold()
	c.choose("[name='spec.numberOfInstances']", "1")
	c.set("spec.pgctl.backup.repository", "none") // the restart below would interrupt its first backup
	c.Await(`find(".yaml", "none") && find(".plan", "WAL up to")`)
	c.Await(`find(".summary", "Ready") && $$(".chip.host").length == 1`)
	c.Screenshot("clone")
	c.press("footer", "Create cluster")
	cloned := c.awaitConnection(clone)
	if rows, err := queryText(t, cloned, "select array_agg(n) from t"); rows != "{1}" {
		t.Errorf("the clone has the rows %s (%v), want those before the target", rows, err)
	}

	started, err := queryText(t, cloned, "pg_postmaster_start_time()")
	if err != nil {
		t.Fatal(err)
	}
	c.activate("a", "Open the cluster")
	c.act("Restart", "Restart", "")
	c.Await(`find("tr", "waits for the maintenance window")`)
	c.Screenshot("operations")
	c.press("main tr", "Cancel")
	c.confirm("Cancel it", "")
	c.Await(`find("tr", "canceled by") && !find(".notice", "Maintenance:")`)
	c.act("Restart", "Restart", "")
	c.Await(`find(".notice", "Maintenance: pending work waits for the maintenance window")`)
	c.Screenshot("pending")
	c.act("Start pending maintenance", "Start now", "")
	waitForResult(t, cloned, fmt.Sprintf("pg_postmaster_start_time() > '%s'", started), "true")

	c.visit("/clusters/" + name)
	c.Await(`$("h1").innerText == %q`, name)
	c.press(".menu", "Restore to a time")
	c.activate("dialog .option", "In place")
	c.press("dialog", "Continue")
	c.confirm("Replace the data", name)
	eventually(t, "the data is replaced", func() (bool, string) {
		cluster := readDetail(t, name).Cluster
		return len(cluster.Status.Replaced) == 1, fmt.Sprintf("%+v", cluster.Status.Restore)
	})
}

func checkGitSource(t *testing.T, c console, name string) {
	repository := gittest.New(t)
	repository.Push(map[string]string{"db/main.yaml": manifest(name, 0)})
	mustRun(t, "manifest", "git", "add", name, repository.Bare, "--team=acme")
	defer mustRun(t, "manifest", "git", "remove", name)
	c.visit("/clusters/" + name + "/edit")
	c.Await(`find(".notice", "db/main.yaml") && find("button", "Copy YAML for git") && !find("button", "Apply")`)
}

// checkKubernetesSource checks that a cluster from Kubernetes cannot be changed, and yields a resource to copy.
func checkKubernetesSource(t *testing.T, c console, name string) {
	c.Eval(`(await import("./js/lib/api.js")).request("POST", "/apply",
		{body: %q, params: {source: "kubernetes:prod/default/db"}})`, manifest(name, 0))
	c.visit("/clusters/" + name + "/edit")
	c.Await(`find(".notice", "default/db") && !find("button", "Apply changes")`)
	c.set("spec.volume.size", "3Gi")
	c.awaitPlan("3Gi")
	c.Eval(`scrollTo(0, 0)`)
	c.Screenshot("kubernetes")
	c.Click(`find("button", "Copy YAML for Kubernetes")`)
	c.Await(`find("button", "Copied")`)
	wantOutput(t, c.text(`await navigator.clipboard.readText()`),
		"name: db\n", "size: 3Gi\n", "pgctl/cluster: "+name, "pgctl/spec: ")
	c.activate("a", "Close")
	c.press(".menu", "Delete")
	c.Await(`find("dialog", "Remove it there") && !$("dialog .danger")`)
	c.Press("Escape")
}

func checkViewerCannotChange(t *testing.T, c console, name string) {
	token, err := os.ReadFile(createToken(t, "onlooker", "--role", "viewer", "--team", "acme"))
	if err != nil {
		t.Fatal(err)
	}
	defer mustRun(t, "access", "token", "revoke", "onlooker", "--yes")
	c.Open("https://127.0.0.2:7432/ui/#/clusters/" + name + "/manifest")
	c.Fill("[name=token]", string(token))
	c.Press("Enter")
	c.Await(`find(".caller", "viewer") && find("a", "Draft a change") && !$(".menu")`)
	c.activate("a", "Draft a change")
	c.set("spec.volume.size", "3Gi")
	c.Await(`find(".changes", "3Gi") && find("button", "Apply changes").disabled`)
}
