package e2e

import (
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/lab/browser"
	"github.com/pgctl/pgctl/lab/harness"
	"github.com/pgctl/pgctl/model"
)

const alertmanagerAddress = "127.0.0.1:19093"

// startAlertmanager returns a function that stops it.
func startAlertmanager(t *testing.T, program string) (stop func()) {
	config := filepath.Join(t.TempDir(), "alertmanager.yml")
	if err := os.WriteFile(config, []byte("{route: {receiver: none}, receivers: [{name: none}]}"), 0o600); err != nil {
		t.Fatal(err)
	}
	// Debian's build reads its templates from /usr/share, where an unpacked package has none.
	c := exec.Command("unshare", "--mount", "sh", "-c", `mount --bind "${0%/bin/*}/share" /usr/share && exec "$0" "$@"`,
		program, "--config.file="+config, "--storage.path="+filepath.Dir(config),
		"--web.listen-address="+alertmanagerAddress, "--cluster.listen-address=", "--log.level=error")
	c.Stderr = os.Stderr
	startCommand(t, c)
	eventually(t, "Alertmanager answers", func() (bool, string) {
		_, err := activeAlerts()
		return err == nil, fmt.Sprint(err)
	})
	return func() { _, _ = c.Process.Kill(), c.Wait() }
}

type activeAlert struct{ Labels, Annotations map[string]string }

// activeAlerts returns the alerts of Alertmanager by their label event.
func activeAlerts() (map[string]activeAlert, error) {
	response, err := http.Get("http://" + alertmanagerAddress + "/api/v2/alerts")
	if err != nil {
		return nil, err
	}
	defer response.Body.Close()
	var all []activeAlert
	err = json.NewDecoder(response.Body).Decode(&all)
	byEvent := map[string]activeAlert{}
	for _, a := range all {
		byEvent[a.Labels["event"]] = a
	}
	return byEvent, err
}

// A team's events reach a real Alertmanager, although it is down during a failover, the installation's webhook hangs,
// and the Raft leader is lost with the events pending.
func TestWebhooks(t *testing.T) {
	mainPath(t, "monitoring")

	program, err := harness.Alertmanager()
	if err != nil || !netnsAvailable() {
		t.Skip("requires namespaces and Alertmanager; run scripts/install-prometheus")
	}
	stop := startAlertmanager(t, program)
	silent, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer silent.Close()
	go func() {
		for conn, err := silent.Accept(); err == nil; conn, err = silent.Accept() {
			go func() { _, _ = io.Copy(io.Discard, conn); conn.Close() }()
		}
	}()
	set := func(url string, args ...string) {
		out, err := runCLI(url+"\n", append([]string{"system", "webhook", "set", "--url-file", "-"}, args...)...)
		if err != nil || !strings.Contains(out, "whsec_") {
			t.Fatalf("webhook set: %v\n%s", err, out)
		}
	}
	set("http://"+silent.Addr().String()+"/t0ken", "--installation", "--events", "*")
	set("http://"+alertmanagerAddress+"/api/v2/alerts", "--team", "acme", "--format", "alertmanager")
	wantOutput(t, mustFail(t, "", "system", "webhook", "test", "--team", "acme"), "may not reach that address")
	mustRun(t, "system", "setting", "set", "webhooks.allow", alertmanagerAddress)
	apply(t, manifest("hooked", 3))
	waitHealthy(t, "hooked", 2)
	wantOutput(t, mustRun(t, "system", "webhook", "test", "--team", "acme"), "has accepted the test")
	followProblem(t, "hooked")
	before, _ := activeAlerts()
	if !strings.Contains(toJSON(before), `"alertname":"webhook.test"`) {
		t.Fatalf("alerts: %v", before)
	}

	stop()
	w := startWriter(t, "hooked")
	waitForWrites(t, w)
	_, host := primaryOf(t, "hooked")
	killHost(t, host)
	waitForWrites(t, w)
	mustRun(t, "dev", "start", host)
	waitHealthy(t, "hooked", 2)
	checkNoDataLoss(t, w)
	killHost(t, raftLeader(t))
	startAlertmanager(t, program)
	eventually(t, "a test ends the backoff", func() (bool, string) {
		out, err := runCLI("", "system", "webhook", "test", "--team", "acme")
		return err == nil, out
	})
	eventually(t, "Alertmanager has each chosen event", func() (bool, string) {
		alerts, _ := activeAlerts()
		failed := false
		for _, e := range events(t, "hooked") {
			id := fmt.Sprintf("%d-%d", e.Index, e.Seq)
			_, old := before[id]
			a, sent := alerts[id]
			if want := !old && (e.Severity != model.SeverityInfo || e.Kind == model.EventPrimarySteady); sent != want {
				return false, fmt.Sprintf("%+v: sent = %t\n%s", e, sent, mustRun(t, "system", "webhook", "list"))
			}
			failed = failed || (a.Labels["alertname"] == "primary.failed" && a.Labels["severity"] == "critical" &&
				a.Labels["team"] == "acme" && a.Labels["cluster"] == "hooked" && a.Annotations["summary"] == e.Message)
		}
		return failed, toJSON(alerts)
	})

	eventually(t, "the webhook that hangs says so", func() (bool, string) {
		hanging := getJSON[[]api.Webhook](t, "system", "webhook", "list")[0]
		return hanging.Pending > 0 && strings.Contains(hanging.Error, "did not answer in time"), toJSON(hanging)
	})
	metrics := requestWithToken(t, raftLeader(t), createToken(t, "acme", "--team", "acme"), "GET", "/metrics")
	if !strings.Contains(metrics, `pgctl_webhook_failures{team="acme"} 0`) || strings.Contains(metrics, "_installation") {
		t.Errorf("the metrics of team acme:\n%s", metrics)
	}
	wantOutput(t, mustRun(t, "system", "webhook", "delete", "--installation"), "is deleted")
}

func TestWebhooksInConsole(t *testing.T) {
	rareCase(t, "monitoring")

	received := make(chan string, 100)
	receiver := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		received <- r.URL.Path + " " + string(body)
	}))
	defer receiver.Close()
	c := console{browser.Start(t), t}
	open := func(args ...string) {
		c.Open(startCLI(t, append([]string{"ui", "--no-browser"}, args...)...)())
		c.activate("nav a", "Webhooks")
	}
	open()
	c.press("main", "Add a webhook")
	c.set("url", "ftp://example.com")
	c.press("dialog", "Add it")
	c.Await(`find("dialog .notice", "must be an https or http URL")`)
	c.Screenshot("webhook-form")
	c.set("url", receiver.URL+"/all")
	c.confirm("Add it", "")
	c.Await(`find("pre", "whsec_") && find("tr", "All clusters and hosts").innerText.includes("Nothing sent yet")`)

	open("--token-file", createToken(t, "olga", "--role", "operator", "--team", "acme"))
	c.Await(`find(".empty", "No webhook yet")`)
	c.press("main", "Add a webhook")
	c.Await(`$("[name=team]").value == "acme"`)
	c.set("url", receiver.URL+"/t0ken")
	c.set("events", "error, backup.*")
	c.choose("[aria-label=Format]", "json")
	c.confirm("Add it", "")
	c.press("tbody", "Test")
	c.Await(`find(".notice.bad", "The test has failed") && find("td", "may not reach that address")`)
	c.Screenshot("webhooks")
	mustRun(t, "system", "setting", "set", "webhooks.allow", receiver.Listener.Addr().String())
	c.press("tbody", "Test")
	c.Await(`find(".notice.good", "has accepted the test") && find("td", "Working") && find(".badge", "backup.*")`)
	c.Await(`/\d\d:\d\d/.test($("td.muted").innerText) && !document.body.innerHTML.includes("t0ken")`)
	for got := ""; !strings.HasPrefix(got, `/t0ken {"events":`) || !strings.Contains(got, "olga is testing"); {
		select {
		case got = <-received:
		default:
			t.Fatal("the receiver has not got the test")
		}
	}
	c.press("tbody", "Delete")
	c.confirm("Delete it", "")
	c.Await(`find(".notice.good", "is deleted") && find(".empty", "No webhook yet")`)

	open("--token-file", createToken(t, "eve", "--role", "viewer"))
	c.Await(`find(".caller", "eve") && find("td", "All clusters and hosts") && !$("main button")`)
}

// followProblem causes a problem in a cluster of team acme, and finds its code in the status, the metrics and an alert.
func followProblem(t *testing.T, cluster string) {
	const code = "failover-paused"
	mustRun(t, "cluster", "pause", cluster)
	eventually(t, "Alertmanager has the code of the problem", func() (bool, string) {
		alerts, _ := activeAlerts()
		for _, a := range alerts {
			if a.Labels["alertname"] == "problem.began" && a.Labels["cluster"] == cluster && a.Labels["code"] == code {
				return true, ""
			}
		}
		return false, toJSON(alerts)
	})

	status, _ := runCLI("", "status", cluster, "-o", "json") // its exit status tells the health
	wantOutput(t, status, `"code": "`+code+`"`)
	metrics := requestWithToken(t, raftLeader(t), createToken(t, "scraper", "--team", "acme"), "GET", "/metrics")
	series := `pgctl_cluster_problems{cluster=%q,code=%q,severity="warning",team="acme"} 1`
	wantOutput(t, metrics, fmt.Sprintf(series, cluster, code))

	mustRun(t, "cluster", "resume", cluster)
}

// The chat of the installation hears of a lost host with many standbys in one line, and of its end in another.
func TestLostHostIsOneMessage(t *testing.T) {
	rareCase(t, "monitoring")

	var mu sync.Mutex
	var lines []string
	chat := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		var message struct{ Text string }
		_ = json.NewDecoder(r.Body).Decode(&message) // the test then misses its lines
		mu.Lock()
		defer mu.Unlock()
		lines = append(lines, strings.Split(message.Text, "\n")...)
	}))
	defer chat.Close()
	heard := func(text string) []string {
		mu.Lock()
		defer mu.Unlock()
		return slices.DeleteFunc(slices.Clone(lines), func(line string) bool { return !strings.Contains(line, text) })
	}

	const clusters = 6
	var manifests []string
	for n := range clusters {
		manifests = append(manifests, manifest(fmt.Sprint("many", n), len(playgroundHosts)))
	}
	apply(t, strings.Join(manifests, "---\n"))
	if out, err := runCLI(chat.URL, "system", "webhook", "set", "--installation", "--url-file", "-"); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}

	host := playgroundHosts[len(playgroundHosts)-1]
	killHost(t, host)
	eventuallyWithin(t, 2*waitTimeout, "the beginning", func() (bool, string) {
		return len(heard("6 clusters (team acme) (problem.began)")) > 0, fmt.Sprint(heard(""))
	})
	mustRun(t, "dev", "start", host)
	eventuallyWithin(t, 3*waitTimeout, "the end", func() (bool, string) {
		return len(heard("many clusters with host "+host+" has ended")) > 0, fmt.Sprint(heard(""))
	})

	t.Logf("the chat has got:\n%s", strings.Join(heard(""), "\n"))
	if len(heard("standby-unreachable:")) != 1 || len(heard("(problem.ended)")) != 1 {
		t.Error("the problem and its end must be one line each")
	}
}
