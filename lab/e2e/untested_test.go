package e2e

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/postgres/config"
)

func TestUntestedMajorNeedsSetting(t *testing.T) {
	rareCase(t, "clusters")

	text := strings.Replace(manifest("future", 0), `version: "15"`, `version: "42"`, 1)
	if out := mustFail(t, text, "apply", "-f", "-", "--dry-run"); !strings.Contains(out, "allow_untested_major_versions") {
		t.Errorf("the refusal does not name the setting: %s", out)
	}
	mustRun(t, "system", "setting", "set", "allow_untested_major_versions", "true")
	t.Cleanup(func() { mustRun(t, "system", "setting", "set", "allow_untested_major_versions", "false") })
	eventually(t, "the plan warns of the version", func() (bool, string) {
		out, err := runCLI(text, "apply", "-f", "-", "--dry-run")
		return err == nil && containsAll(out, []string{"warning: ", "PostgreSQL 42 has not been tested"}), out
	})
}

func TestVersionFollowsTheHosts(t *testing.T) {
	rareCase(t, "clusters")

	var installed []int
	for _, v := range getJSON[[]api.HostDetail](t, "host", "list")[0].Postgres {
		installed = append(installed, v.Major)
	}
	for major := config.OldestMajor; major <= config.NewestMajor; major++ {
		if !slices.Contains(installed, major) {
			wantOutput(t, mustFail(t, atVersion(manifest("absent", 1), major), "apply", "-f", "-", "--yes"),
				fmt.Sprint("spec.postgresql.version: no host has PostgreSQL ", major), "use 15")
		}
	}
	versionAfterApply := func(name string) int {
		apply(t, strings.Replace(manifest(name, 0), `{version: "15"}`, "{}", 1))
		return getJSON[api.ClusterDetail](t, "show", name).Cluster.Spec.Version
	}
	if got := versionAfterApply("fresh"); got != slices.Max(installed) {
		t.Errorf("a new cluster got version %d; the hosts have %v", got, installed)
	}
	apply(t, atVersion(manifest("kept", 0), 16))
	if got := versionAfterApply("kept"); got != 16 {
		t.Errorf("a cluster went from version 16 to %d", got)
	}
}
