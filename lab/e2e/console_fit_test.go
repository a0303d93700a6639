package e2e

import (
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"github.com/pgctl/pgctl/lab/browser"
)

var windowWidths = []int{1024, 1280, 1366, 1440, 1920}

// cutOff is an expression that describes the first text or control that lies partly outside the window, or outside an
// ancestor that hides its overflow. An ellipsis is deliberate, and so is a manifest or a log that scrolls.
const cutOff = `$$("body *").filter((e) => e.checkVisibility() && !e.closest("svg, textarea, option") &&
	(e.matches("button, input, select") || [...e.childNodes].some((n) => n.nodeType == 3 && n.data.trim()))).map((e) => {
	const box = e.getBoundingClientRect();
	const exceeds = (left, right) => box.width > 0 && (box.left < left - 1 || box.right > right + 1);
	const fault = (where) => where + ": " + e.outerHTML.slice(0, 200);
	for (let p = e; p != document.body; p = p.parentElement) {
		const style = getComputedStyle(p);
		if (style.textOverflow == "ellipsis" && p != e || p.matches(".yaml, .log") && style.overflowX == "auto") return;
		if (style.overflowX == "visible") continue;
		const frame = p.getBoundingClientRect();
		if (exceeds(frame.left, frame.right)) return fault("outside " + p.tagName + "." + p.className);
		if (p.matches("dialog") && p.scrollWidth > p.clientWidth) return fault("in a dialog that scrolls sideways");
	}
	if (exceeds(0, document.documentElement.clientWidth)) return fault("outside the window");
}).find(Boolean) ?? (document.documentElement.scrollWidth > innerWidth ? "the page is wider than the window" : "")`

// TestConsoleFits opens every page, menu and dialog at several widths, for a cluster whose names are as long as they
// can be. With PGCTL_SCREENSHOTS, it saves each as fit-WIDTH-PAGE.png.
func TestConsoleFits(t *testing.T) {
	rareCase(t, "console")

	name := "warehouse-management-and-order-fulfillment-for-europe-prod"
	database := "inventory_and_order_history_of_all_european_warehouses"
	c := console{browser.Start(t), t}
	mustRun(t, "system", "setting", "set", "backup_repository", archiveDir(t))
	apply(t, manifest(name, 3, "enableConnectionPooler: true"))
	waitRestorable(t, name)
	_, _, stop := startLoad(t, name)
	defer stop()

	c.Open(startCLI(t, "ui", "--no-browser")())
	c.Await(`find("td", %q)`, name)
	c.addDatabase(name, database)

	routes := strings.Fields(c.text(`(await import("./js/routes.js")).routes.map((route) => route.path).join(" ")`))
	for _, route := range routes {
		c.visit(strings.ReplaceAll(route, ":name", name))
		c.AwaitResponses()
		c.Await(`$("main h1") && !/Loading…|Planning…/.test($("main").innerText)`)

		page := strings.NewReplacer("s/:name", "", "/", "-").Replace(route + "/")
		c.checkFit(page + "page")
		c.checkDialogsFit(page, `$$("main button").filter((b) => b.innerText.endsWith("…") && !b.closest(".menu") &&
			find("main button", b.textContent) == b)`)
		c.checkDialogsFit(page+"row", `$$("main button.row-link").slice(0, 1)`)
	}

	c.visit("/clusters/" + name)
	c.Await(`$(".menu") && ($(".menu").open = true)`)
	c.checkFit("-menu")
	c.checkDialogsFit("-action", `$$(".menu button").filter((b) => !b.textContent.startsWith("Clone"))`)
	c.Press("?")
	c.Await(`$("dialog")`)
	c.checkFit("-shortcuts")
}

// addDatabase uses the dialog, and then the connection string that the page gives for the new writer.
func (c console) addDatabase(cluster, database string) {
	c.visit("/clusters/" + cluster + "/databases")
	c.press("main", "Add a database")
	c.set("database", database)
	c.activate("dialog label", "_reader")
	c.press("dialog", "Show the plan")
	c.Await(`find("dialog .changes", "access.%s_reader")`, database)
	c.checkFit("-plan")
	c.confirm("Apply", "")

	c.Await(`find("td", "%s_app write") && find("[aria-label=Database] option", %[1]q)`, database)
	c.choose("[aria-label=Database]", database)
	c.Await(`$(".code pre").innerText.includes("%s_owner@")`, database)
	c.choose("[aria-label=User]", database+"_app")
	c.Await(`$(".code pre").innerText.includes("%s_app@")`, database)
	c.choose("[aria-label=Driver]", "pgx")
	c.activate("label.toggle", "Through the pooler")
	c.press("main", "Include the password")
	c.Await(`/_app:\w/.test($(".code pre").innerText) && !/keepalives|target_session/.test($(".code pre").innerText)`)
	commit(c.t, c.withDownloadedCA(c.text(`$(".code pre").innerText`)), "select 1")
}

// withDownloadedCA saves the CA certificate that the page offers, and returns dsn with the path of that file.
func (c console) withDownloadedCA(dsn string) string {
	name := c.text(`$("a[download$='.pem']").download`)
	certificate := c.text(`decodeURIComponent($("a[download$='.pem']").href.split(",")[1])`)
	path := filepath.Join(c.t.TempDir(), name)
	if err := os.WriteFile(path, []byte(certificate), 0o600); err != nil {
		c.t.Fatal(err)
	}
	return strings.Replace(dsn, "sslrootcert="+name, "sslrootcert="+path, 1)
}

// checkDialogsFit clicks each element of a list, and closes the dialog that it opens.
func (c console) checkDialogsFit(name, list string) {
	count, _ := strconv.Atoi(c.Eval("%s.length", list))
	for n := range count {
		c.Await(`((e) => e && (e.click(), true))(%s[%d])`, list, n)
		c.Await(`$("dialog")`)
		c.AwaitResponses()
		c.checkFit(fmt.Sprint(name, n))
		c.Eval(`$("dialog").close()`)
		c.Await(`!$("dialog")`)
	}
}

func (c console) checkFit(name string) {
	for _, width := range windowWidths {
		c.Resize(width, 900)
		for range 3 { // tables adapt in the frame after their layout
			c.Await(`await new Promise(requestAnimationFrame)`)
		}
		if fault := c.text(cutOff); fault != "" {
			c.t.Errorf("%s at %d px: %s", name, width, fault)
		}
		if width == windowWidths[0] || width == 1440 {
			c.ScreenshotPage(fmt.Sprint("fit-", width, name), "light")
		}
	}
}
