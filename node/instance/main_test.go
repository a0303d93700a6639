package instance

import (
	"context"
	"log"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"testing"

	"github.com/pgctl/pgctl/backup"
	"github.com/pgctl/pgctl/system/process"
)

// jobBinary is the name of the copy of the test program that PostgreSQL's user can run.
const jobBinary = "instance-jobs"

// TestMain lets the test program serve the jobs that pgctl would.
func TestMain(m *testing.M) {
	switch args := os.Args[1:]; {
	case len(args) == 3 && args[0] == process.JobsCommand:
		handlers := backup.Handlers()
		at := slices.IndexFunc(handlers, func(h process.Handler) bool { return h.Name == args[1] })
		if !handlers[at].Serve(context.Background(), args[2], os.Stdin, os.Stdout) {
			os.Exit(1)
		}
	case filepath.Base(os.Args[0]) == jobBinary:
		m.Run()
	default:
		os.Exit(runPublicCopy(args))
	}
}

func runPublicCopy(args []string) (status int) {
	dir, err := os.MkdirTemp("", "pgctl-instance-")
	if err != nil {
		log.Fatal(err)
	}
	defer os.RemoveAll(dir)
	binary := filepath.Join(dir, jobBinary)
	if err = os.Chmod(dir, 0o755); err == nil {
		err = exec.Command("install", os.Args[0], binary).Run()
	}
	cmd := exec.Command(binary, args...)
	cmd.Stdout = os.Stdout
	cmd.Stderr = os.Stderr
	if err == nil {
		err = cmd.Run()
	}
	if err != nil {
		log.Print(err)
		return 1
	}
	return 0
}
