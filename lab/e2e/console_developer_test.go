package e2e

import (
	"os"
	"strings"
	"testing"

	"github.com/pgctl/pgctl/lab/browser"
)

// signIn opens the console of dev-2 with a new token of team acme, without the mouse.
func (c console) signIn(t *testing.T, role string) {
	token, err := os.ReadFile(createToken(t, role, "--role", role, "--team", "acme"))
	if err != nil {
		t.Fatal(err)
	}
	c.Open("https://127.0.0.2:7432/")
	c.Await(`document.activeElement.name == "token"`)
	c.Type(strings.TrimSpace(string(token)))
	c.Press("Enter")
	c.Await(`find(".caller", %q)`, role)
}

// tabTo presses Tab until the control with a text has the focus, and then Enter.
func (c console) tabTo(text string) {
	c.t.Helper()
	c.Await(`((e) => e && !e.disabled)(find("button, a", %q))`, text)
	const maxStops = 100
	for range maxStops {
		if c.Eval(`document.activeElement == find("button, a", %q)`, text) == "true" {
			c.Press("Enter")
			return
		}
		c.Press("Tab")
	}
	c.t.Fatalf("the keyboard does not reach %q", text)
}

// applyDialog shows the plan of a dialog, and applies it if it has a change.
func (c console) applyDialog(change string) {
	c.t.Helper()
	c.press("dialog", "Show the plan")
	c.Await(`find("dialog .changes", %q)`, change)
	c.confirm("Apply", "")
}

// pressLabeled clicks the button with an ARIA label.
func (c console) pressLabeled(label string) {
	c.t.Helper()
	c.activate("button[aria-label='"+label+"']", "")
}

// With an operator's token, a developer needs nothing but the console.
func TestDeveloperFinishesInConsole(t *testing.T) {
	rareCase(t, "console")

	const name = "solo"
	c := console{browser.Start(t), t}
	c.signIn(t, "operator")
	c.Press("n")
	c.Await(`document.activeElement.name == "metadata.name"`)
	c.Type(name)
	c.Await(`find(".summary", "Ready to create")`)
	c.tabTo("Create cluster")
	c.Await(`find("h1", "solo is ready")`)
	c.tabTo("Include the password")
	c.Await(`/\/\/app:\w/.test($(".code pre").innerText)`)
	waitForOutput(t, []string{"events", name, "--audit"}, "operator", "/users/app/password")
	c.choose("[aria-label=User]", "postgres")
	c.Await(`find("main", "needs the admin role") && !find("button", "Include the password")`)

	c.tabTo("Open the cluster")
	c.Await(`$(".tabs")`)
	c.Press("d")
	c.tabTo("Add an extension")
	c.Await(`document.activeElement.name == "extension"`)
	c.Type("citext")
	c.tabTo("Show the plan")
	c.tabTo("Apply")
	c.Await(`find("td", "citext") && !$("dialog")`)

	declareInConsole(t, c, name)
	checkFormRefuses(c, name)
}

func declareInConsole(t *testing.T, c console, name string) {
	mustRun(t, "psql", name, "-U", "postgres", "--", "-c", "create role legacy login")
	c.press("main", "Add a database")
	c.set("database", "billing")
	c.applyDialog("access.billing_app")

	c.Await(`find("td", "legacy")`)
	c.press("main", "Add a role")
	c.set("role", "legacy")
	c.Await(`find("dialog .notice", "The role legacy exists") && find("dialog button", "Show the plan").disabled`)
	c.Screenshot("exists")
	c.set("role", "analyst")
	c.choose("[aria-label='In database']", "billing")
	c.applyDialog("billing.access.analyst")
	c.Await(`find("td", "analyst read")`)

	c.pressLabeled("Rotate the password of analyst")
	c.Await(`find("dialog .trial", "log in as analyst")`)
	c.confirm("Rotate", "")
	c.Await(`find(".result", "log in as analyst")`)
	c.Resize(1280, 800)
	c.Screenshot("databases")
	c.Resize(390, 844)
	c.ScreenshotPage("databases-phone", "light")
	c.Resize(1280, 800)

	c.pressLabeled("Remove role analyst")
	c.applyDialog("users.analyst")
	c.Await(`!$("[aria-label='Remove role analyst']")`)
	c.pressLabeled("Remove extension citext")
	c.applyDialog("extensions.citext")

	c.visit("/clusters/" + name + "/edit")
	c.Await(`((input) => input && (input.parentElement.lastChild.click(), true))(
		$$("[aria-label=Database]").find((input) => input.value == "billing"))`)
	c.awaitPlan("databases.billing")
	c.press("footer", "Apply changes")
	c.Await(`$("dialog") || $(".topology")`)
	c.Eval(`$("dialog .danger")?.click()`)
	c.Await(`$(".topology")`)
	if text := readDetail(t, name).Manifest; strings.Contains(text, "billing:") || strings.Contains(text, "analyst") {
		t.Errorf("the manifest still has what was removed:\n%s", text)
	}
}

func checkFormRefuses(c console, name string) {
	c.visit("/clusters/" + name + "/edit")
	c.press("form", "Add a parameter")
	c.Await(`document.activeElement.placeholder == "Parameter"`)
	c.Type("shared_buffer")
	c.Fill("[placeholder=Value]", "900GB")
	c.awaitProblem("spec.postgresql.parameters", "shared_buffers?")
	c.Await(`!find(".problem", "?.")`)
	c.Fill("[placeholder=Parameter]", "shared_buffers")
	c.awaitProblem("spec.postgresql.parameters", "more than all the memory")
	c.Await(`!dispatchEvent(new Event("beforeunload", {cancelable: true}))`)
	c.activate("a", "Cancel")
	c.Await(`dispatchEvent(new Event("beforeunload", {cancelable: true}))`)

	c.visit("/create")
	c.set("metadata.name", "tiny")
	c.unfold()
	c.set("spec.volume.size", "20")
	c.awaitProblem("spec.volume.size", "20Gi")
	c.press(".modes", "YAML")
	c.Fill("textarea", manifest("one", 1)+"---\n"+manifest("two", 1))
	c.Await(`find(".plan", "exactly one cluster, but has 2") && !find(".summary", "has changed")`)
	c.Fill("textarea", manifest("one", 1, "volumes: 1"))
	c.Await(`/^line \d+: /.test($(".plan .notice").innerText)`)
}

func TestConsoleChangesVersionAndMerges(t *testing.T) {
	rareCase(t, "console")

	const name = "rising"
	version := installNewest(t)
	apply(t, manifest(name, 1))
	c := console{browser.Start(t), t}
	c.signIn(t, "operator")

	c.visit("/clusters/" + name + "/edit")
	c.set("spec.volume.size", "3Gi")
	c.awaitPlan("3Gi")
	apply(t, strings.Replace(manifest(name, 1), "1Gi", "2Gi", 1))
	c.press(".summary", "Merge my changes")
	c.Await(`find("footer .summary", "replace those of the other change: spec.volume.size")`)
	c.press("footer", "Apply changes")
	c.Await(`find("dialog .changes", "2Gi → 3Gi")`)
	c.confirm("Apply changes", "")
	c.Await(`$(".topology")`)

	c.visit("/clusters/" + name + "/edit")
	c.choose("[name='spec.postgresql.version']", version)
	c.awaitPlan("version")
	c.press("footer", "Apply changes")
	c.confirm("Apply changes", "")
	waitForResult(t, dsn(t, name), "current_setting('server_version_num')::int / 10000", version)
	c.Await(`find(".figure", "Completed") && find(".figure", "PostgreSQL%s")`, version)
}
