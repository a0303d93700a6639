package ui_test

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/api/client"
	"github.com/pgctl/pgctl/internal/testscope"
	"github.com/pgctl/pgctl/lab/browser"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/apitest"
	"github.com/pgctl/pgctl/node/features/ui"
	"github.com/pgctl/pgctl/raftstore/fsm"
)

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// serve runs what pgctl ui runs, in front of the real API handlers.
func serve(t testing.TB, backend *apitest.Backend) *ui.Local {
	c, err := client.New(apitest.Start(t, backend.Options()))
	must(t, err)
	local, err := ui.Listen(c, 0, "")
	must(t, err)
	ctx, cancel := context.WithCancel(context.Background())
	var wg sync.WaitGroup
	wg.Go(func() {
		if err := local.Serve(ctx); err != nil {
			t.Error(err)
		}
	})
	t.Cleanup(func() { cancel(); wg.Wait(); c.Close() })
	return local
}

func TestLocalListenerRefusesOthers(t *testing.T) {
	local := serve(t, apitest.New(t))
	link, err := url.Parse(local.URL())
	must(t, err)
	_, key, _ := strings.Cut(link.Fragment, "key=")
	base := "http://" + link.Host
	auth := "Authorization: Bearer " + key
	for _, c := range []struct {
		name, method, url string
		headers           []string
		status            int
		contains          string // in the body or a header
	}{
		{"files", "GET", base + "/ui/", nil, 200, "default-src 'none'"},
		{"runbook", "GET", base + "/ui/help/disk-low", nil, 200, "A disk is full</h1>"},
		{"no runbook", "GET", base + "/ui/help/..%2fgo.mod", nil, 404, "no such page"},
		{"key", "GET", base + "/v1/clusters", []string{auth}, 200, "shop"},
		{"API error", "GET", base + "/v1/clusters/shoq", []string{auth}, 404, "did you mean shop"},
		{"no key", "GET", base + "/v1/clusters", nil, 401, "pgctl ui"},
		{"wrong key", "GET", base + "/v1/clusters", []string{auth + "x"}, 401, "pgctl ui"},
		{"DNS rebinding", "GET", base + "/v1/clusters", []string{auth, "Host: evil.example"}, 421, ""},
		{"other site", "DELETE", base + "/v1/clusters/shop", []string{auth, "Sec-Fetch-Site: cross-site"}, 403, ""},
		{"other port", "DELETE", base + "/v1/clusters/shop", []string{auth, "Origin: http://127.0.0.1:1"}, 403, ""},
		{"preflight", "OPTIONS", base + "/v1/clusters", []string{"Origin: http://evil.example"}, 401, ""},
		{"guessed launch", "GET", base + "/launch/x", nil, 410, ""},
		{"launch", "GET", local.LaunchURL(), nil, 303, key},
		{"second launch", "GET", local.LaunchURL(), nil, 410, ""},
	} {
		request, err := http.NewRequest(c.method, c.url, nil)
		must(t, err)
		for _, header := range c.headers {
			name, value, _ := strings.Cut(header, ": ")
			request.Header.Set(name, value)
		}
		request.Host = request.Header.Get("Host")
		response, err := http.DefaultTransport.RoundTrip(request)
		must(t, err)
		body, err := io.ReadAll(response.Body)
		must(t, err)
		must(t, response.Body.Close())
		text := fmt.Sprint(response.Header, string(body))
		if response.StatusCode != c.status || !strings.Contains(text, c.contains) ||
			(c.name != "launch" && strings.Contains(text, key)) || strings.Contains(text, "Access-Control-Allow") {
			t.Errorf("%s: %s %s", c.name, response.Status, text)
		}
	}
}

// addClusters adds the clusters app000x to app998x.
func addClusters(t *testing.T, backend *apitest.Backend) {
	commands := []fsm.Command{
		fsm.PutSetting{Key: fsm.SettingPortLast, Value: "7000"},
		fsm.PutSetting{Key: fsm.SettingTeamLimits, Value: `{"acme": {"clusters": 1500, "ports": 1500}}`},
	}
	for n := range 999 {
		commands = append(commands, apitest.Cluster(t, fmt.Sprintf("app%03dx", n))...)
	}
	for part := range slices.Chunk(commands, 500) {
		backend.Commit(part...)
	}
}

func TestClusterListSortsBySizeAndLag(t *testing.T) {
	testscope.RareCase(t)
	backend := apitest.New(t)
	for _, name := range []string{"average", "large", "late"} {
		backend.Commit(apitest.Cluster(t, name)...)
	}
	backend.EditHeartbeats(func(live *api.LiveStatus) {
		live.Volumes = []model.VolumeUsage{{Kind: model.DataVolume, SizeBytes: 10 << 30, UsedBytes: 900 << 20}}
		switch {
		case strings.HasPrefix(live.Instance, "large") && live.Role == api.RolePrimary:
			live.Volumes[0].UsedBytes = 2 << 30
		case live.Instance == "late-3":
			live.LagBytes = new(int64(8192))
		}
	})
	b := browser.Start(t)
	b.Open(serve(t, backend).LaunchURL())
	for _, c := range []struct{ column, first, value string }{{"Size", "large", "2 GB"}, {"Lag", "late", "8 kB"}} {
		b.Click(`find("th button", %q)`, c.column)
		b.Await(`find("tbody tr:first-child", %q)?.innerText.includes(%q)`, c.first, c.value)
	}
}

func TestClusterListTakesSelector(t *testing.T) {
	testscope.RareCase(t)
	backend := apitest.New(t)
	backend.Commit(apitest.Cluster(t, "books")...)
	b := browser.Start(t)
	b.Open(serve(t, backend).LaunchURL())
	b.Await(`document.querySelectorAll("tbody tr").length === 2`)

	b.Fill(`input[aria-label="Selector"]`, "name!=shop")
	b.Press("Enter")
	b.Await(`document.querySelectorAll("tbody tr").length === 1 && find("tbody tr", "books")`)
	b.Screenshot("selector")

	b.Fill(`input[aria-label="Selector"]`, "evn=prod")
	b.Press("Enter")
	b.Await(`document.body.innerText.includes("No cluster has the label evn")`)
}

func TestAdoptedClusterShowsItsOrigin(t *testing.T) {
	testscope.RareCase(t)
	backend := apitest.New(t)
	put := apitest.Cluster(t, "legacy")[0].(fsm.PutCluster)
	put.Cluster.Spec.Instances = 1
	put.Cluster.Status.FormerOwner = &model.FormerOwner{Scope: "main", SystemID: "7", Timeline: 4, Members: []model.Member{
		{Name: "node1", Host: "db1", DataDir: "/srv/main", Instance: "legacy-0", Incarnation: "aaaaaaaa"},
	}}
	backend.Commit(put)

	b := browser.Start(t)
	b.Open(serve(t, backend).LaunchURL())
	b.Click(`find(".row-link", "legacy")`)
	b.Click(`find(".page-header a", "Adopted from Patroni")`)
	b.Await(`find(".card", "Its name there was main").innerText.includes("/srv/main")`)
	b.Screenshot("adopted")
}

// TestPages covers what needs no PostgreSQL. TestConsole in lab/e2e covers the rest.
func TestPages(t *testing.T) {
	const markup = `<img src=x onerror="document.title='injected'">`
	b := browser.Start(t) // first, since it may skip the test
	backend := apitest.New(t)
	addClusters(t, backend)
	backend.EditHeartbeats(func(live *api.LiveStatus) {
		if live.Instance == "app777x-3" {
			live.Streaming = false
			live.LagBytes = nil
			live.Volumes = []model.VolumeUsage{{Kind: model.DataVolume, Enforced: true, SizeBytes: 10 << 30, UsedBytes: 9 << 30}}
		}
	})
	backend.Commit(apitest.Events(model.Event{
		Cluster: "app777x", Kind: model.EventDiskLow, Message: markup + "\x1b\u202e",
	}))
	b.Open(serve(t, backend).LaunchURL())

	// The cluster in trouble comes first, only one page of rows is drawn, and the key has left the URL.
	b.Await(`$("tbody tr").innerText.includes("app777x") && $$("tbody tr").length == 30`)
	b.Await(`find("footer", "30 of 1,000") && !location.href.includes("key")`)
	b.Await(`find("th", "Restorable until") && find("td .status.warn", "Not restorable")`)
	b.Screenshot("clusters")

	b.Press("/")
	b.Type("777")
	b.Await(`$$("tbody tr").length == 1 && document.activeElement.value == "777"`)
	b.Press("Enter")
	b.Await(`$("h1").innerText == "app777x" && $$(".data-center").length == 3 && $(".notice.warn")`)
	lags := b.Eval(`$$(".instance .figure:nth-child(2) strong").map((lag) => lag.innerText)`)
	if want := `["–","512 B","–"]`; strings.ReplaceAll(lags, `\u2013`, "–") != want {
		t.Errorf("lags = %s, want %s", lags, want)
	}
	b.Await(`find("td", %q) && !$("td img")`, markup+`\u001b\u202e`)
	b.Await(`$(".code pre").innerText.startsWith("postgresql://")`)
	b.Await(`find(".usage", "Data: 9 GB of 10 GB").querySelector(".meter.bad")`)
	b.Screenshot("degraded")
	b.Press("6")
	b.Await(`find(".notice", "This cluster has no backups")`)

	standby := apitest.Cluster(t, "standby")
	following := standby[2].(fsm.SetLeadership)
	following.Next.Phase = model.Following
	backend.Commit(standby[0], standby[1], following)
	backend.Commit(fsm.PutCluster{Cluster: model.Cluster{
		Name:   "app002x",
		Team:   "acme",
		Spec:   model.ClusterSpec{Version: 17, Instances: 3},
		Status: model.Status{Upgrade: &model.Upgrade{}},
	}})
	upgraded, _ := backend.Store.State().Cluster("app002x")
	upgrade := *upgraded.Status.Upgrade
	upgrade.Phase = model.UpgradeRehearsing
	upgrade.Report.Hazards = []model.Difference{{Database: "app", Kind: "table", Object: "public.item", Error: "fails"}}
	backend.Commit(fsm.SetUpgrade{Cluster: "app002x", Upgrade: upgrade})
	b.Eval(`location.hash = "/clusters/standby"`)
	b.Await(`find(".figure", "Standby leader") && find("[aria-pressed=true]", "Read-only")`)
	b.Eval(`location.hash = "/clusters/app002x"`)
	b.Await(`find(".card", "Upgrade from PostgreSQL 15 to 17").innerText.includes("Rehearsing")`)
	b.Await(`find(".figure", "PostgreSQL").querySelector("strong").innerText == "15"`)
	b.Await(`find("tr", "app/public.item").innerText.includes("Not accepted")`)
	b.Screenshot("upgrade")

	b.Press("h")
	b.Await(`$("h1").innerText == "Hosts" && $$("tbody tr").length == 3`)
	b.Press("j")
	b.Press("Enter")
	b.Await(`$("input[type=search]")?.value == "db1" && $("h1").innerText == "Clusters"`)

	background := `getComputedStyle(document.body).backgroundColor`
	light := b.Eval("%s", background)
	b.Click(`$("[aria-label^='Switch between']")`)
	b.Await(`%s != %s`, background, light)

	// A deadlock has no root, and a search keeps the blockers of what it finds.
	tree := b.Eval(`(await import("./js/pages/pgview/locks.js")).lockTree([
		{pid: 1, blockedBy: [2]}, {pid: 2, blockedBy: [1]}, {pid: 3, blockedBy: [0, 5]}, {pid: 4}, {pid: 5},
	], (p) => p.pid <= 3).map((p) => p.pid + "@" + p.depth).join(" ")`)
	if want := `"5@0 3@1 1@0 2@1"`; tree != want {
		t.Errorf("lock tree = %s, want %s", tree, want)
	}
	checkYAMLWriter(t, b)
	checkMergeAndDiff(t, b)
}
