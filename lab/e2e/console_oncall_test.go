package e2e

import (
	"testing"
	"time"

	"github.com/pgctl/pgctl/lab/browser"
)

func (c console) setTimeZone(name string) {
	c.Call("Emulation.setTimezoneOverride", browser.Params{"timezoneId": name}, nil)
}

// enterMoment types a time without a zone into the dialog.
func (c console) enterMoment(local string) {
	c.Await(`$("dialog [type=datetime-local]")`)
	c.Eval(`((e) => (e.value = %q, e.dispatchEvent(new Event("input"))))($("dialog [type=datetime-local]"))`, local)
}

func TestConsoleAfterARestore(t *testing.T) {
	rareCase(t, "console")

	s, _ := newSingleStory(t, "shop")
	target := dsn(t, s.name)
	commit(t, target, "do $$ begin for n in 1..300 loop raise warning 'noise %', n; end loop; end $$")
	moment := time.Now().Truncate(time.Second).Add(time.Second)
	waitForResult(t, target, "now() > '"+moment.Format(time.RFC3339)+"'", "true")
	commit(t, target, "create table mistake (); do $$ begin raise warning 'the mistake'; end $$")

	c := console{browser.Start(t), t}
	c.setTimeZone("Asia/Kolkata")
	c.signIn(t, "operator")
	c.visit("/clusters/shop")
	local := moment.In(time.FixedZone("", 5*3600+1800))
	c.press(".menu", "Restore to a time")
	c.enterMoment(local.Format("2006-01-02T15:04:05"))
	c.activate("dialog .option", "In place")
	c.press("dialog", "Continue")
	c.Await(`find("dialog .notice", "%s UTC+5:30") && !/:\d\dZ/.test($("dialog").innerText)`, local.Format(time.DateTime))
	c.confirm("Replace the data", s.name)
	waitForResult(t, target, "to_regclass('mistake') is null", "true")

	c.visit("/clusters/shop/history")
	c.Await(`find(".incident", "Restore")?.innerText.match(/Asked by\s+.*operator/)`)
	c.Resize(1280, 800)
	c.Screenshot("history")
	c.visit("/clusters/shop/logs")
	c.Await(`find(".log-entry", "the mistake") && !$$(".log-entry").some((e) => /noise 1\b/.test(e.innerText))`)
	c.press(".log", "Show earlier entries")
	c.Await(`$$(".log-entry").some((e) => /noise 1\b/.test(e.innerText))`)

	c.Resize(390, 844)
	c.visit("/clusters/shop/databases")
	c.Await(`((box) => box.left >= 0 && box.right <= 390)($(".tabs [aria-current]").getBoundingClientRect())`)
	c.Resize(1280, 800)
	checkRepeatedHour(c)
}

// In Berlin, 02:30 of 25 October 2026 was at 00:30 and at 01:30 UTC.
func checkRepeatedHour(c console) {
	c.setTimeZone("Europe/Berlin")
	c.press(".menu", "Restore to a time")
	c.enterMoment("2026-10-25T02:30:00")
	c.press("dialog", "After the change (UTC+1)")
	c.Await(`find("dialog [aria-pressed=true]", "After")`)
	c.Screenshot("repeated-hour")
	c.activate("dialog .option", "In place")
	c.Eval(`((send) => window.fetch = (url, options) =>
		(window.sent = options.body ?? window.sent, send(url, options)))(fetch)`)
	c.press("dialog", "Continue")
	c.Await(`JSON.parse(window.sent).time == "2026-10-25T01:30:00Z"`)
	c.Await(`find("dialog .notice.bad", "precedes the recovery window")`)

	c.activate("dialog .option", "As a new cluster")
	c.press("dialog", "Continue")
	c.Await(`find(".yaml", "2026-10-25T01:30:00Z")`)
	c.press("form", "Before the change (UTC+2)")
	c.Await(`find(".yaml", "2026-10-25T00:30:00Z")`)
}

func TestConsoleDuringAnIncident(t *testing.T) {
	rareCase(t, "console")

	const name = "shop"
	apply(t, manifest(name, 3))
	waitHealthy(t, name, 2)
	chain, _, stop := startLoad(t, name)
	c := console{browser.Start(t), t}
	c.Resize(1280, 800)
	c.signIn(t, "viewer")
	c.visit("/clusters/shop/pgview")
	c.Await(`$$(".locks tbody tr").length >= 3 && $(".locks").getBoundingClientRect().bottom < 800`)
	c.Screenshot("locks")
	c.activate(".locks button", "")
	c.Await(`find("dialog button", "Terminate session").disabled && find("dialog", "needs the operator role")`)
	c.Press("Escape")

	c.Eval(`$("[aria-label='Sign out']").click()`)
	c.signIn(t, "operator")
	c.visit("/clusters/shop/pgview")
	c.Await(`((b) => b && (b.click(), true))($$(".locks button").find((b) => b.innerText == %d))`, chain[2].pid)
	c.press("dialog", "Terminate session")
	c.Await(`$("dialog .danger")`)
	c.Eval(`(performance.clearResourceTimings(), [1, 2].map(() => $("dialog .danger").click()))`)
	c.Await(`$("dialog .notice.good")`)
	c.Await(`performance.getEntries().filter((e) => e.name.endsWith("/terminate")).length == 1`)
	c.Press("Escape")
	stop()

	checkDeadStandby(t, c, name)
	killHost(t, "dev-2")
	c.Await(`$(".heading .badge.neutral")?.innerText.startsWith("Was degraded at") && $(".stale .topology")`)
	c.Screenshot("console-host-dead")
}

// checkDeadStandby kills the host of a standby, but not that of the console.
func checkDeadStandby(t *testing.T, c console, name string) {
	var dead string
	for _, standby := range standbysOf(t, name) {
		if standby.Host != "dev-2" && dead == "" {
			dead = standby.Name
			killHost(t, standby.Host)
		}
	}

	c.visit("/clusters/" + name)
	c.Await(`find(".instance", "Unreachable") && find(".heading .badge", "Degraded")`)
	c.ScreenshotPage("dead-standby", "light")
	c.press(".menu", "Switch over")
	c.Await(`find("dialog option", %q).innerText.includes("does not answer") && $("dialog .trial")`, dead)
	c.choose("[aria-label='New primary']", dead)
	c.Await(`$("dialog .notice.bad") && find("dialog button", "Switch over").disabled`)
	c.Screenshot("switchover-refused")
	c.press("dialog", "Cancel")
	c.Await(`!$("dialog")`)
	c.press(".menu", "Restart")
	c.Await(`find("dialog .trial", "%s; it does not answer, so the restart waits")`, dead)
	c.press("dialog", "Cancel")
}
