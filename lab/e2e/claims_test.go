package e2e

import (
	"path/filepath"
	"strings"
	"testing"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/model"
)

// What root on a host writes into its configuration gets it neither a vote, nor the secret key, nor an instance.
func TestHostCannotRaiseItsRights(t *testing.T) {
	rareCase(t, "hosts")

	reconfigure(t, "dev-4", map[string]string{`may_serve = .*`: `may_serve = "never"`})
	waitForOutput(t, []string{"host", "show", "dev-4"}, "never")
	mustRun(t, "host", "approve", "dev-4", "--yes")
	mustRun(t, "system", "setting", "set", "servers.timeout", "6s")

	reconfigure(t, "dev-4", map[string]string{
		`may_serve = .*`:   `may_serve = "always"`,
		`data_center = .*`: `data_center = "d"`,
		`\[labels\]`:       "[labels]\ntier = \"gold\"",
	})
	claim := []string{"dev-4", "server policy always", `data center "d"`, "tier=gold"}
	waitForEventKind(t, model.EventHostClaimIgnored, claim...)
	eventually(t, "the status names the claim", func() (bool, string) {
		out, _ := runCLI("", "status") // a problem may set the exit status
		return containsAll(out, append(claim, "pgctl host approve dev-4")), out
	})
	reconfigure(t, "dev-4", nil) // a restart is no new claim

	gold := manifest("gold", 1, "pgctl: {placement: {hostLabels: {tier: gold}}}")
	out, _ := runCLI(gold, "apply", "-f", "-", "--dry-run") // it may be refused, or only warn
	if !strings.Contains(out, "tier") || strings.Contains(out, "on dev-4") {
		t.Errorf("the plan does not miss the label:\n%s", out)
	}

	// The Raft leader now looks for another server, and finds none.
	mustRun(t, "host", "drain", "dev-3", "--yes", "--wait=false")
	waitForOutput(t, []string{"system", "raft", "list"}, "no other host can replace it")
	waitForServers(t, "dev-4 is no server", "dev-1", "dev-2", "dev-3")
	key := filepath.Join(testbed.dir, "dev-4/data/secret.key")
	host := getJSON[api.HostDetail](t, "host", "show", "dev-4")
	if countFiles(t, key) != 0 || host.MayServe != "never" || host.DataCenter != "a" || len(host.Labels) != 0 {
		t.Errorf("dev-4 has the secret key, or its claim: %s", toJSON(host))
	}

	mustRun(t, "host", "approve", "dev-4", "--yes")
	waitForServers(t, "dev-4 is a server once approved", "dev-1", "dev-2", "dev-4")
	apply(t, gold)
	if i := getJSON[api.ClusterDetail](t, "show", "gold").Instances[0]; i.Host != "dev-4" || countFiles(t, key) != 1 {
		t.Errorf("the instance is on %s, or dev-4 lacks the secret key", i.Host)
	}

	reports := 0
	for _, e := range events(t, "") {
		if e.Kind == model.EventHostClaimIgnored {
			reports++
		}
	}
	if reports != 1 {
		t.Errorf("the claim was reported %d times", reports)
	}
}
