package process

import (
	"os/exec"
	"strings"
	"syscall"
	"testing"
)

func TestWithoutNewPrivileges(t *testing.T) {
	cmd := exec.Command("grep", "NoNewPrivs", "/proc/self/status")
	var out strings.Builder
	cmd.Stdout = &out
	if err := WithoutNewPrivileges(cmd.Run); err != nil || out.String() != "NoNewPrivs:\t1\n" {
		t.Errorf("the child has %q: %v", out.String(), err)
	}
}

// The kernel sends the signal when the thread ends that has started the child.
func TestWithoutNewPrivilegesSendsNoDeathSignal(t *testing.T) {
	cmd := exec.Command("sleep", "0.5")
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	if err := WithoutNewPrivileges(cmd.Start); err != nil {
		t.Fatal(err)
	}
	if err := cmd.Wait(); err != nil {
		t.Error(err)
	}
}
