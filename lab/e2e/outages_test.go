package e2e

import (
	"fmt"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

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

// An outage that no daemon saw is in the history afterwards. A time without daemons is none.
func TestUnseenOutage(t *testing.T) {
	rareCase(t, "monitoring")

	const name = "dark"
	const away = 20 * time.Second
	apply(t, manifest(name, 3))
	waitHealthy(t, name, 2)
	time.Sleep(11 * time.Second) // until the servers have first noted the time
	all := []string{"dev-1", "dev-2", "dev-3", "dev-4"}
	interrupt := func(stop func(host string), hosts ...string) (began time.Time) {
		began = time.Now()
		freeze(t, hosts...) // or the last of them could witness the loss of the first
		for _, host := range hosts {
			stop(host)
		}
		time.Sleep(away)
		var wg sync.WaitGroup
		for _, host := range hosts {
			wg.Go(func() { _, _ = runCLI("", "dev", "start", host) }) // waitForHosts tells
		}
		wg.Wait()
		waitForHosts(t)
		waitHealthy(t, name, 2)
		return began
	}
	awaitEstimate := func(count int, began time.Time, tolerance time.Duration) {
		t.Helper()
		eventually(t, "the history has the outage", func() (bool, string) {
			list := getJSON[[]api.Incident](t, "history", name)
			if len(list) != count {
				return false, toJSON(list)
			}
			last := list[count-1]
			end := last.Began.Add(time.Duration(last.WaitMs) * time.Millisecond)
			return last.Estimated && last.Began.Sub(began).Abs() < tolerance && end.After(began.Add(away)), toJSON(list)
		})
	}

	interrupt(func(host string) { killDaemon(t, host) }, all...)
	time.Sleep(3 * time.Second)
	if list := getJSON[[]api.Incident](t, "history", name); len(list) > 0 {
		t.Fatalf("PostgreSQL has kept serving, but: %s", toJSON(list))
	}

	time.Sleep(10 * time.Second)
	kill := func(host string) { killHost(t, host) }
	awaitEstimate(1, interrupt(kill, all...), 12*time.Second)

	_, primary := primaryOf(t, name)
	others := slices.DeleteFunc([]string{"dev-1", "dev-2", "dev-3"}, func(host string) bool { return host == primary })
	lost := append([]string{primary}, others[1:]...) // all servers but one
	time.Sleep(3 * time.Second)
	awaitEstimate(2, interrupt(kill, lost...), 12*time.Second)
	t.Log(mustRun(t, "history", name))
}

// A lock queue is a warning that names the blocker, and the command that status prints ends it.
func TestLockQueueIsAWarning(t *testing.T) {
	rareCase(t, "monitoring")

	const name = "queue"
	apply(t, manifest(name, 1))
	waitHealthy(t, name, 0)
	target := dsn(t, name)
	holder, err := pgx.Connect(t.Context(), target)
	if err == nil {
		defer holder.Close(t.Context())
		_, err = holder.Exec(t.Context(), "create table orders as select 1 id; commit; begin; lock orders")
	}
	if err != nil {
		t.Fatal(err)
	}
	var readers sync.WaitGroup
	for range 3 {
		readers.Go(func() {
			conn, err := pgx.Connect(t.Context(), target)
			if err == nil {
				defer conn.Close(t.Context())
				_, err = conn.Exec(t.Context(), "select * from orders where id = 1")
			}
			if err != nil {
				t.Error(err)
			}
		})
	}

	var status api.StatusResponse
	eventuallyWithin(t, time.Minute, "status warns", func() (bool, string) {
		status = readStatus(t, name)
		return hasProblem(status.ClusterStatus, "sessions-blocked"), toJSON(status)
	})
	want := fmt.Sprintf("3 sessions wait for locks on %s behind PID %d ", status.Primary, holder.PgConn().PID())
	if out := mustRun(t, "status", name); status.Health != api.LevelHealthy || !strings.Contains(out, want) {
		t.Errorf("want %q in a healthy status: %s", want, out)
	}
	apply(t, manifest(name, 1)) // waits until it is in effect

	runRemedy(t, status.Problems[0])
	readers.Wait()
	eventually(t, "the warning ends", func() (bool, string) {
		status = readStatus(t, name)
		return len(status.Problems) == 0, toJSON(status)
	})
	eventuallyWithin(t, 90*time.Second, "the load history has the wait", func() (bool, string) {
		out := mustRun(t, "top", name, "--since", "10m")
		return regexp.MustCompile(`Lock 100% +select \* from orders`).MatchString(out), out
	})
}
