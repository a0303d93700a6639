package archive

import (
	"context"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/pgctl/pgctl/system/userfs"
)

// waitingFiles makes a data directory with three waiting segments the working directory, and returns the first's path.
func waitingFiles(t *testing.T) string {
	t.Chdir(t.TempDir())
	_, err := shell(`mkdir -p pg_wal/archive_status good bad; cd pg_wal; touch 00000002.history
		for n in 1 2 3; do touch 00000002000000000000000$n archive_status/00000002000000000000000$n.ready; done`,
	)(t.Context(), "")
	if err != nil {
		t.Fatal(err)
	}
	return "pg_wal/000000020000000000000001"
}

func shell(command string) PushFunc {
	return func(ctx context.Context, path string) ([]string, error) {
		return nil, RunCommand(ctx, command, path, io.Discard)
	}
}

func TestNeitherDestinationHoldsUpTheOther(t *testing.T) {
	for fault, command := range map[string]string{
		"fails": "echo ERROR: away; echo bye; exit 1",
		"hangs": "until test -e good/*3 -a -e good/*.history; do sleep 0.02; done; echo ERROR: away; exit 1",
	} {
		for _, broken := range []Destination{ToRepository, ToCommand} {
			t.Run(fault+string(broken), func(t *testing.T) {
				ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
				defer cancel()
				path := waitingFiles(t)
				once := shell("test ! -e good/%f && cp %p good/")
				push := map[Destination]PushFunc{ToRepository: once, ToCommand: once}
				push[broken] = shell(command)

				err := PushBoth(ctx, path, push[ToRepository], push[ToCommand])
				if err == nil || !strings.Contains(err.Error(), "ERROR: away") {
					t.Fatalf("error = %v", err)
				}
				archived, _ := os.ReadDir("good")
				if kept := broken.Backlog(userfs.Own, ".").Files; len(archived) != 4 || kept != 4 {
					t.Fatalf("one destination has %v, and %d files wait for the other", archived, kept)
				}

				push[broken] = shell("cp %p bad/")
				for _, f := range archived { // as PostgreSQL does
					if !userfs.Own.Exists(statusFile(".", f.Name()+readySuffix)) {
						continue
					}
					if err := PushBoth(ctx, filepath.Join("pg_wal", f.Name()), push[ToRepository], push[ToCommand]); err != nil {
						t.Fatal(err)
					}
					if err := markDone(userfs.Own, "pg_wal", f.Name()); err != nil {
						t.Fatal(err)
					}
				}
				if late, _ := os.ReadDir("bad"); len(late) != 4 {
					t.Errorf("the repaired destination has %v", late)
				}
			})
		}
	}
}

func TestAbandonSparesTheOtherDestination(t *testing.T) {
	first := filepath.Base(waitingFiles(t))
	if err := ToRepository.record(userfs.Own, "pg_wal", first); err != nil {
		t.Fatal(err)
	}
	if names, err := ToCommand.Abandon(userfs.Own, ".", true); err != nil || len(names) != 2 {
		t.Fatalf("abandoned %v: %v", names, err)
	}

	kept := ReadBacklog(userfs.Own, ".").Files
	if waiting := ToRepository.Backlog(userfs.Own, ".").Files; kept != 2 || waiting != 2 {
		t.Errorf("%d files are kept and %d wait for the repository, want 2 each", kept, waiting)
	}
}
