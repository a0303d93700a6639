package process

import (
	"os/exec"
	"strconv"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

// Of three processes on one CPU, the one that loses against a busy loop is starved. A stopped one is not.
func TestStarved(t *testing.T) {
	var allowed unix.CPUSet
	if err := unix.SchedGetaffinity(0, &allowed); err != nil {
		t.Fatal(err)
	}
	cpu := 0
	for !allowed.IsSet(cpu) {
		cpu++
	}
	spin := func(nice string) int {
		c := exec.CommandContext(t.Context(),
			"taskset", "-c", strconv.Itoa(cpu), "nice", "-n", nice, "sh", "-c", "while :; do :; done")
		if err := c.Start(); err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = c.Wait() }) // killed by the context
		return c.Process.Pid
	}
	spin("0")
	starved, stopped := spin("19"), spin("19")
	if err := syscall.Kill(stopped, syscall.SIGSTOP); err != nil {
		t.Fatal(err)
	}
	for deadline := time.Now().Add(time.Minute); !anyStarved([]int{starved}) || anyStarved([]int{stopped}); {
		if time.Now().After(deadline) {
			t.Fatal("the process that waits for the CPU was not told from the stopped one")
		}
		time.Sleep(10 * time.Millisecond)
	}
}
