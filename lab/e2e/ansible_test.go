package e2e

import (
	"context"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"
)

// TestAnsiblePlaybookIsIdempotent runs the example with real Ansible, before and after failovers.
func TestAnsiblePlaybookIsIdempotent(t *testing.T) {
	rareCase(t, "clusters")

	receiver := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}))
	defer receiver.Close()
	const password = "correct-horse-battery"
	variables := "--extra-vars=webhook_url=" + receiver.URL + " app_password=" + password

	expectPlaybookChanges(t, 4, variables, "--check")
	expectPlaybookChanges(t, 4, variables)
	if !strings.Contains(dsn(t, "invoices"), password) {
		t.Error("the role does not have the password of the secret")
	}
	w := startWriter(t, "invoices")
	waitForWrites(t, w)
	expectPlaybookChanges(t, 0, variables)

	former, host := primaryOf(t, "invoices")
	killHost(t, host)
	eventually(t, "another instance is the primary", func() (bool, string) {
		primary, _ := primaryOf(t, "invoices")
		return primary != "" && primary != former, primary
	})
	expectPlaybookChanges(t, 0, variables) // while the host is still down

	mustRun(t, "dev", "start", host)
	waitHealthy(t, "invoices", 2)
	deposeRaftLeader(t)
	expectPlaybookChanges(t, 0, variables)
	checkNoDataLoss(t, w)
	expectPlaybookChanges(t, 1, variables+"-staple")

	mustRun(t, "system", "webhook", "delete", "--team", "billing")
	mustRun(t, "access", "team", "delete", "billing", "--yes")
	purgeCluster(t, "invoices")
}

func expectPlaybookChanges(t *testing.T, want int, args ...string) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 3*waitTimeout)
	defer cancel()
	c := exec.CommandContext(ctx, "ansible-playbook", append(args, "../../examples/ansible/playbook.yaml")...)
	c.WaitDelay = time.Second
	c.Env = slices.Concat(testbed.env, []string{
		"PATH=" + filepath.Dir(testbed.binary) + ":" + os.Getenv("PATH"),
		"LC_ALL=C.UTF-8",
		"ANSIBLE_HOME=" + t.TempDir(),
		"ANSIBLE_REMOTE_TEMP=" + t.TempDir(),
	})

	out, err := c.CombinedOutput()
	if err != nil || !strings.Contains(string(out), fmt.Sprintf(" changed=%d ", want)) {
		t.Fatalf("want %d changes: %v\n%s", want, err, out)
	}
}
