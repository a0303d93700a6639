package e2e

import (
	"strings"
	"testing"
)

func TestUntestedMajorNeedsSetting(t *testing.T) {
	text := strings.Replace(manifest("future", 0), `version: "15"`, `version: "42"`, 1)
	if out := mustFail(t, text, "apply", "-f", "-", "--dry-run"); !strings.Contains(out, "allow_untested_major_versions") {
		t.Errorf("the refusal does not name the setting: %s", out)
	}
	mustRun(t, "settings", "set", "allow_untested_major_versions", "true")
	t.Cleanup(func() { mustRun(t, "settings", "set", "allow_untested_major_versions", "false") })
	eventually(t, "the plan warns of the version", func() (bool, string) {
		out, err := runCLI(text, "apply", "-f", "-", "--dry-run")
		return err == nil && containsAll(out, []string{"warning: ", "PostgreSQL 42 has not been tested"}), out
	})
}
