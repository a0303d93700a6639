package e2e

import (
	"fmt"
	"slices"
	"testing"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/lab/browser"
	"github.com/pgctl/pgctl/lab/harness"
)

// The playground has no subnet, so the virtual IP is left to TestTwoFilesAndTwoCommands.
func TestUntouchedFormGetsDefaults(t *testing.T) {
	mainPath(t, "console")

	for key, value := range map[string]string{
		"backup_repository": archiveDir(t), "defaults.verify_schedule": "0 5 * * 0", "defaults.virtual_ip": "true",
		"defaults.source_ranges": "10.8.0.0/16", "defaults.tuning_profile": "mixed", "defaults.memory": "256Mi",
	} {
		mustRun(t, "system", "setting", "set", key, value)
	}
	c := console{browser.Start(t), t}
	c.Open(startCLI(t, "ui", "--no-browser")())
	c.Await(`find("a", "Create cluster")`)
	c.visit("/create")
	c.set("metadata.name", "plain")
	c.awaitPlan("10.8.0.0/16")
	c.Await(`find(".option", "256Mi reserved") && find("summary", "backed up · clients from 10.8.0.0/16")`)
	c.Await(`find("aside", "no virtual IP by default")`)
	c.activate("button", "Create cluster")
	commit(t, c.awaitConnection("plain"), "create table first ()")
	eventually(t, "the doctor is content with the cluster", func() (bool, string) {
		var checkup api.Checkup
		out, _ := runCLI("", "doctor", "-o", "json") // the playground lacks other things
		_ = harness.DecodeOutput([]byte(out), &checkup)
		passed := slices.DeleteFunc(checkup.Checks, func(c api.Check) bool { return !c.Passed })
		for _, name := range []string{"cluster-health", "cluster-access", "cluster-tuning", "cluster-backups"} {
			if !slices.ContainsFunc(passed, func(c api.Check) bool { return c.Name == name }) {
				return false, fmt.Sprint(name, ": ", out)
			}
		}
		return true, ""
	})

	// What the editor removes does not come back.
	c.visit("/clusters/plain/edit")
	c.Await(`$("[name='spec.allowedSourceRanges']")?.value === "10.8.0.0/16"`)
	c.set("spec.allowedSourceRanges", " ")
	c.awaitPlan("allowedSourceRanges")
}
