package scenario_test

import (
	"os"
	"os/exec"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/pgctl/pgctl/lab/hosts"
)

// TestManualInstallation runs the blocks of "Install manually" on one host, which is also the workstation.
func TestManualInstallation(t *testing.T) {
	requireFullLab(t)
	keygen, err := exec.LookPath("age-keygen")
	if err != nil {
		t.Fatal(err)
	}
	lab, binary := startLab(t, hosts.Config{Name: labName("pgctl-manual"), Sites: []int{1}, Bare: true})
	createAdmin(t, lab)
	w := newWorkstation(t, containerTestbed{lab}, binary)
	out, err := exec.Command("cp", "-r", binary, keygen, "../../packaging", lab.SharedDir()).CombinedOutput()
	if err != nil {
		t.Fatalf("%v: %s", err, out)
	}

	const operatorDir = "/root/.config/pgctl"
	script := func(dir, commands string) string {
		commands = strings.ReplaceAll(commands, "10.0.0.11", "10.77.1.11")
		return "set -e; export HOME=/root; mkdir -p " + dir + "; cd " + dir + "\n" + commands
	}
	run := func(dir, commands string) string { return w.shell("h1", script(dir, commands)) }

	run(hosts.SharedMount, "install pgctl age-keygen /usr/bin; install -D packaging/pgctl.toml /etc/pgctl/pgctl.toml")
	run("/etc/pgctl", `sed -i 's/^name = ""/name = "db-1"/; s/^address = ""/address = "10.0.0.11"/;
		s/^server = false/server = true/; s/^servers = .*/servers = ["db-1=10.0.0.11:7433"]/' pgctl.toml`)
	run("/etc/pgctl", installBlock(t, "gossip.key"))

	run(operatorDir, installBlock(t, "pgctl://server/db-1"))
	run(operatorDir, "mkdir /etc/pgctl/tls; cp -p ca.pem host.pem host-key.pem /etc/pgctl/tls")
	run(hosts.SharedMount, installBlock(t, "systemctl enable"))

	run(operatorDir, installBlock(t, "pgctl://operator/alice"))
	run(operatorDir, "cat >config.toml <<'END'\n"+installBlock(t, "[contexts.prod]")+"END\n")
	w.poll(time.Minute, "the daemon", func() error {
		_, err := w.tryShell(addressOf("h1"), script(operatorDir, "pgctl host list | grep db-1"))
		return err
	})
	rotated := run(operatorDir, "pgctl access key rotate ca --ca-from .")
	w.checkShown(installPage, "pgctl access key rotate ca --ca-from DIR", rotated)

	shop := strings.Replace(manifest("shop"), "Instances: 3", "Instances: 1", 1)
	run(operatorDir, "pgctl apply -f - <<'END'\n"+shop+"END\n")
	run(operatorDir, "pgctl psql shop -- -c 'create table orders ()'")
}

// installBlock returns the first block of the installation guide that contains text.
func installBlock(t *testing.T, text string) string {
	t.Helper()
	page, err := os.ReadFile("../../" + installPage)
	for _, block := range regexp.MustCompile("(?ms)^```(?:sh|toml)\n(.*?)^```").FindAllStringSubmatch(string(page), -1) {
		if strings.Contains(block[1], text) {
			return block[1]
		}
	}

	t.Fatalf("%s has no block with %q: %v", installPage, text, err)
	return ""
}
