package metrics

import (
	"os/exec"
	"testing"

	"github.com/pgctl/pgctl/lab/harness"
)

func TestAlertRules(t *testing.T) {
	promtool, err := harness.Promtool()
	if err != nil {
		t.Skip("requires promtool; run scripts/install-prometheus")
	}
	if out, err := exec.Command(promtool, "test", "rules", "testdata/alerts.yaml").CombinedOutput(); err != nil {
		t.Errorf("%v\n%s", err, out)
	}
}
