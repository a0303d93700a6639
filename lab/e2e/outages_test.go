package e2e

import (
	"os/exec"
	"strings"
	"testing"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/model"
)

// An outage without a failover is named and announced, and the command that status prints ends it.
func TestOutageWithoutFailover(t *testing.T) {
	mainPath(t, "monitoring")

	const name = "mute"
	apply(t, manifest(name, 1))
	waitHealthy(t, name, 0)
	awaitEvent := func(kind model.EventKind) {
		eventually(t, "there is an event "+kind.String(), func() (bool, string) {
			out := mustRun(t, "events", name, "-o", "json")
			return strings.Contains(out, kind.String()), out
		})
	}

	// The servers time only an outage whose beginning they have seen.
	mustRun(t, "psql", name, "-U", "postgres", "--", "-c", "select pg_sleep(2)",
		"-c", "alter role all set default_transaction_read_only = on")
	awaitEvent(model.EventOutageBegan)
	status := readStatus(t, name)
	if status.Health != api.LevelDown || status.Problems[0].Code != "primary-read-only" {
		t.Fatalf("got %+v", status)
	}

	runRemedy(t, status.Problems[0])
	if _, err := queryText(t, dsn(t, name), "select lo_create(0)::text"); err != nil {
		t.Errorf("after the remedy: %v", err)
	}
	awaitEvent(model.EventOutageEnded)
	waitHealthy(t, name, 0)
	purgeCluster(t, name)
}

// runRemedy runs the Command of a problem, with its words as a shell splits them.
func runRemedy(t *testing.T, p api.Problem) {
	t.Helper()
	out, err := exec.Command("sh", "-c", `printf '%s\0' `+p.Command).Output()
	if err != nil {
		t.Fatalf("%s: %v", p.Command, err)
	}
	words := strings.Split(strings.TrimSuffix(string(out), "\x00"), "\x00")
	if strings.HasPrefix(p.Command, "pgctl client terminate ") {
		words = append(words, "--yes") // there is no terminal to ask on
	}
	mustRun(t, words[1:]...)
}
