package process

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/system/systemd"
)

type testUpdate struct {
	Nice     int  `json:",omitempty"`
	Detached int  `json:",omitempty"` // PID of a descendant in another session, which ignores SIGINT
	CleanUp  bool `json:",omitempty"`
}

var testChild = Child{Args: []string{"-test.run=^TestChildHelper$", "child"}, Env: []string{"PATH=/usr/bin:/bin"}}

// TestChildHelper is the child job of the other tests, or a daemon that runs one.
func TestChildHelper(t *testing.T) {
	switch os.Args[len(os.Args)-1] {
	case "daemon":
		_, _ = RunChild(t.Context(), testChild, "hang", func(u testUpdate) { fmt.Println(u.Detached) })
	case "child":
		if !ServeChild(t.Context(), "", os.Stdin, os.Stdout, testWork) {
			os.Exit(1)
		}
	}
}

func testWork(ctx context.Context, request string, report func(testUpdate)) error {
	switch request {
	case "fail":
		return errors.New("first\nsecond")
	case "fail twice":
		second := model.Errorf(model.CodeRefused, "pack 7 is damaged").WithReasons(model.ErrDamaged).WithHint("use --salvage")
		return fmt.Errorf("%w; from the other repository: %w", errors.New("connection refused"), second)
	case "panic":
		panic("broken")
	case "die":
		return syscall.Kill(os.Getpid(), syscall.SIGKILL)
	}
	out, err := exec.Command("sh", "-c", "nice; trap '' INT; setsid sleep 600 >/dev/null 2>&1 & echo $!").Output()
	var u testUpdate
	_, _ = fmt.Sscan(string(out), &u.Nice, &u.Detached)
	if report(u); request == "hang" {
		<-ctx.Done()
		report(testUpdate{CleanUp: true})
	}
	return err
}

func awaitGone(t *testing.T, pid int) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	if pid == 0 || !(Local{}).AwaitExit(ctx, pid, StartTime(pid)) {
		t.Errorf("process %d is still running", pid)
	}
}

func TestChildFailures(t *testing.T) {
	for request, want := range map[string]string{"fail": "first; second", "panic": "panic: broken", "die": "killed"} {
		_, err := RunChild[string, testUpdate](t.Context(), testChild, request, nil)
		if !strings.Contains(fmt.Sprint(err), want) || errors.Is(err, ErrInterrupted) != (request == "die") {
			t.Errorf("%s: %v, want %q", request, err, want)
		}
	}
}

func TestChildLeavesNoProcess(t *testing.T) {
	for _, request := range []string{"succeed", "hang"} {
		t.Run(request, func(t *testing.T) {
			t.Parallel()
			ctx, cancel := context.WithCancel(t.Context())
			defer cancel()
			u, err := RunChild(ctx, testChild, request, func(testUpdate) {
				if request == "hang" {
					cancel()
				}
			})
			if canceled := request == "hang"; errors.Is(err, context.Canceled) != canceled || u.CleanUp != canceled ||
				u.Nice < systemd.JobNice {
				t.Errorf("got %+v, %v", u, err)
			}
			awaitGone(t, u.Detached)
		})
	}
	t.Run("the daemon is killed", func(t *testing.T) {
		t.Parallel()
		daemon := exec.Command(os.Args[0], slices.Concat(testChild.Args, []string{"daemon"})...)
		pids := make(chan int, 9)
		daemon.Stdout = &LineWriter{OnLine: func(line []byte) {
			pid, _ := strconv.Atoi(string(line))
			pids <- pid
		}}
		if err := daemon.Start(); err != nil {
			t.Fatal(err)
		}
		pid := <-pids
		_, _ = daemon.Process.Kill(), daemon.Wait()
		awaitGone(t, pid)
	})
}

func TestFailureKeepsItsContextCodeAndReasons(t *testing.T) {
	_, err := RunChild[string, testUpdate](t.Context(), testChild, "fail twice", nil)
	const want = "connection refused; from the other repository: pack 7 is damaged\n  use --salvage"
	if model.Message(err) != want || model.CodeOf(err) != model.CodeRefused || !errors.Is(err, model.ErrDamaged) {
		t.Errorf("got %#v", err)
	}
}
