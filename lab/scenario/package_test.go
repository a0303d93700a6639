package scenario_test

import (
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/pgctl/pgctl/lab/hosts"
)

// TestPackage sets up an installation without a workstation: it installs the Debian package on each host,
// runs pgctl host init on the first and pgctl host join on the others.
func TestPackage(t *testing.T) {
	requireFullLab(t)
	t.Parallel()
	lab, binary := startLab(t, hosts.Config{Name: labName("pgctl-deb"), Sites: []int{2, 2}, Bare: true})
	createAdmin(t, lab)
	w := newWorkstation(t, containerTestbed{lab}, binary)
	buildPackage(t, filepath.Join(lab.SharedDir(), "pgctl.deb"))
	for n := range 3 {
		w.shell(fmt.Sprint("h", n+1), "dpkg -i "+hosts.SharedMount+"/pgctl.deb")
	}

	const home = "export HOME=/root; "
	output := w.shell("h1",
		home+"echo correct horse >phrase; pgctl host init --dc a --yes --passphrase-file phrase </dev/null")
	w.checkShown(installPage, "pgctl host init --dc fra1", output)
	found := regexp.MustCompile(`pgctl host join (\S+ --ca-fingerprint \w+)`).FindStringSubmatch(output)
	if found == nil {
		t.Fatalf("pgctl host init printed no join command:\n%s", output)
	}
	token := strings.TrimSpace(w.shell("h1", home+"pgctl access token create join --role admin --expires 1h 2>/dev/null"))
	join := func(dc, token string) string {
		return "echo " + token + " | pgctl host join " + found[1] + " --dc " + dc + " --yes 2>&1"
	}
	out := w.shell("h2", join("a", "pgctl_wrong")+" || test -e /etc/pgctl || echo untouched")
	if !strings.Contains(out, "unknown token") || !strings.Contains(out, "untouched") {
		t.Errorf("with a wrong token:\n%s", out)
	}
	w.checkShown(installPage, "--ca-fingerprint FINGERPRINT", w.shell("h2", join("a", token)))
	w.shell("h3", join("b", token))
	if out := w.shell("h3", join("b", token)); !strings.Contains(out, "already") {
		t.Errorf("second join:\n%s", out)
	}

	w.shell("h1", home+"pgctl apply -f - <<'END'\n"+manifest("shop")+"END\n")
	w.poll(time.Minute, "three Raft servers", func() error {
		out := w.shell("h1", home+"pgctl system raft list")
		if !strings.Contains(out, "h1") || !strings.Contains(out, "h2") || !strings.Contains(out, "h3") {
			return fmt.Errorf("pgctl system raft list printed:\n%s", out)
		}
		return nil
	})
	if left := w.shell("h1", "find /etc/systemd/system -name 'pgctl*.service' -type f"); left != "" {
		t.Errorf("the units of the package are overridden: %s", left)
	}
}

// buildPackage builds the Debian package for this architecture and copies it to path.
func buildPackage(t *testing.T, path string) {
	t.Helper()
	build := exec.CommandContext(t.Context(), "../../scripts/packages")
	build.Env = append(os.Environ(), "ARCHS="+runtime.GOARCH, "VERSION=0.0.0+test")
	if out, err := build.CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	built, err := os.Open("../../dist/pgctl_0.0.0+test_" + runtime.GOARCH + ".deb")
	if err != nil {
		t.Fatal(err)
	}
	defer built.Close()
	dst, err := os.Create(path)
	if err == nil {
		_, err = io.Copy(dst, built)
	}
	if err != nil {
		t.Fatal(err)
	}
	if err := dst.Close(); err != nil {
		t.Fatal(err)
	}
}
