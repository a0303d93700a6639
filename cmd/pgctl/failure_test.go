package main

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"reflect"
	"testing"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/apitest"
	"github.com/pgctl/pgctl/node/operations"
	"github.com/pgctl/pgctl/postgres/control"
	"github.com/pgctl/pgctl/system/process"
)

// TestFailingJob is the job of the next test. Its request is the last argument, as for "pgctl job".
func TestFailingJob(t *testing.T) {
	if flag.Arg(0) != "job" {
		return
	}
	process.ServeChild(t.Context(), flag.Arg(1), os.Stdin, os.Stdout, func(context.Context, int, func(int)) error {
		second := model.Errorf(model.CodeRefused, "pack 7 is damaged").WithReasons(model.ErrDamaged).WithHint("use --salvage")
		return fmt.Errorf("%w; from the other repository: %w", errors.New("connection refused"), second)
	})
	os.Exit(1)
}

// A job's error passes through its runner, an operation in the store, the API and the command.
func TestFailureOfAJobReachesJSON(t *testing.T) {
	args := []string{"-test.run=^TestFailingJob$", "job"}
	runners := map[string]func() error{
		"with the daemon": func() error {
			_, err := process.RunChild[int, int](t.Context(), process.Child{Args: args}, 0, nil)
			return err
		},
		"beyond the daemon": func() error {
			pg, err := control.NewHandle(control.Options{
				Data: t.TempDir(), SocketDir: t.TempDir(), Name: "shop-0", Incarnation: "a0000001", Processes: process.Local{},
				OSUser: "root", // ignored unless the test runs as root; another user could not run the test binary
			})
			if err != nil {
				return err
			}
			prepare := func() (control.Restore, error) { return control.Restore{Args: append(args, "0")}, nil }
			return pg.Stage(t.Context(), false, prepare, func([]byte) {})
		},
	}
	want := model.Error{
		Code:    model.CodeRefused,
		Message: "the drill of shop failed: connection refused; from the other repository: pack 7 is damaged",
		Hint:    "use --salvage",
		Reasons: []model.ErrorReason{model.ErrDamaged},
		FromJob: true,
	}

	w := apitest.New(t)
	cfg := apitest.Start(t, w.Options())
	for name, run := range runners {
		op, err := operations.Start(t.Context(), w.Store, model.Operation{Cluster: "shop", Kind: model.OpDrill})
		if err := errors.Join(err, operations.Update(t.Context(), w.Store, op.Fail(run()))); err != nil {
			t.Fatal(err)
		}

		var stderr bytes.Buffer
		wait := exec.Command("pgctl", "operation", "wait", fmt.Sprint(op.ID), "-o", "json")
		wait.Env = []string{
			"HOME=" + t.TempDir(), "PGCTL_ADDRESS=" + cfg.Addresses[0],
			"PGCTL_CA=" + cfg.CA, "PGCTL_CERT=" + cfg.Cert, "PGCTL_KEY=" + cfg.Key,
		}
		wait.Stderr = &stderr
		_ = wait.Run() // its status is checked below

		var got model.Error
		err = json.Unmarshal(stderr.Bytes(), &got)
		if err != nil || !reflect.DeepEqual(got, want) || wait.ProcessState.ExitCode() != 1 {
			t.Errorf("a job that runs %s: %v, %s", name, wait.ProcessState, &stderr)
		}
	}
}
