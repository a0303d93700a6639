package control

import (
	"context"
	"os"
	"testing"
	"time"

	"github.com/pgctl/pgctl/system/process"
)

// TestChildHelper is the child job of the next test. It takes its time to end.
func TestChildHelper(t *testing.T) {
	if os.Args[len(os.Args)-1] != "child" {
		return
	}
	work := func(ctx context.Context, hang bool, report func(int)) error {
		if report(1); hang {
			<-ctx.Done()
		}
		time.Sleep(300 * time.Millisecond)
		return os.WriteFile("result", nil, 0o600)
	}
	if !process.ServeChild(t.Context(), "", os.Stdin, os.Stdout, work) {
		os.Exit(1)
	}
}

func TestCanceledJobDoesNotDisturbItsSuccessor(t *testing.T) {
	i := &Handle{Options: Options{Data: t.TempDir(), Name: "shop-0", Processes: process.Local{}}}
	i.uid, i.gid = os.Getuid(), os.Getgid() // another user could not run the test binary
	if err := os.MkdirAll(i.Dir(), 0o700); err != nil {
		t.Fatal(err)
	}
	args := []string{"-test.run=^TestChildHelper$", "child"}
	first, cancel := context.WithCancel(t.Context())
	defer cancel()
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		defer cancel()
		_, _ = RunChild(first, i, ScrubDir, args, true, func(int) { cancel() })
	}()
	<-first.Done()
	_, err := RunChild(t.Context(), i, ScrubDir, args, false, func(int) {})
	if <-ended; err != nil {
		t.Error(err)
	}
}
