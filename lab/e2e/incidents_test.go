package e2e

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/lab/browser"
	"github.com/pgctl/pgctl/lab/harness"
)

// awaitIncident waits until the account of a cluster's latest incident has all the given texts.
func awaitIncident(t *testing.T, cluster string, texts ...string) {
	t.Helper()
	eventually(t, fmt.Sprintf("the latest incident has %q", texts), func() (bool, string) {
		out, err := runCLI("", "history", cluster, "--limit", "1")
		return err == nil && containsAll(out, texts), out
	})
	t.Log(mustRun(t, "history", cluster))
}

// awaitLeftover returns a leftover once it can be dismissed.
func awaitLeftover(t *testing.T, cluster string, kind api.LeftoverKind) (found api.Leftover) {
	t.Helper()
	eventually(t, "there is a leftover of kind "+string(kind), func() (bool, string) {
		all := getJSON[api.Leftovers](t, "cluster", "leftover", "list", cluster).Leftovers
		at := slices.IndexFunc(all, func(l api.Leftover) bool { return l.Kind == kind && l.Refusal == "" })
		if at >= 0 {
			found = all[at]
		}
		return at >= 0, fmt.Sprint(all)
	})
	return found
}

func awaitDeleted(t *testing.T, l api.Leftover) {
	t.Helper()
	for _, d := range l.Directories {
		eventually(t, d.Path+" is deleted", func() (bool, string) {
			_, err := os.Lstat(d.Path)
			return os.IsNotExist(err), fmt.Sprint(err)
		})
	}
}

// A strict cluster loses its standby, and then its primary with a commit that the standby lacks.
func TestIncidentsAreTold(t *testing.T) {
	rareCase(t, "ha")

	c := console{browser.Start(t), t}
	const name = "told"
	apply(t, manifest(name, 2, "patroni: {synchronous_mode: true, synchronous_mode_strict: true}"))
	waitHealthy(t, name, 1)
	primary, host := primaryOf(t, name)
	standby := standbysOf(t, name)[0]
	c.Open(startCLI(t, "ui", name, "--no-browser")())
	c.activate(".tabs a", "History")
	c.Await(`find(".empty", "No failover")`)

	mustRun(t, "psql", name, "--", "-c", "select pg_sleep(2)") // the servers must see it work first
	killHost(t, standby.Host)
	awaitIncident(t, name, "still going on", "commits are blocked", "have been waiting", "unknown")
	c.Await(`find(".incident", "Still going on")`)
	c.Screenshot("incident-ongoing")
	mustRun(t, "dev", "start", standby.Host)
	awaitIncident(t, name, "outage without a failover", "commits are blocked", "waited about", "none")
	waitHealthy(t, name, 1)

	execOn(t, name, primary, "select pg_sleep(2)") // keeps the incidents apart
	suspendWALSender(t, name, primary, standby)
	execOn(t, name, primary, "set synchronous_commit = local", "create table lost ()")
	killHost(t, host)
	awaitIncident(t, name, "still going on", "started an election")
	mustRun(t, "dev", "start", host)
	awaitIncident(t, name, "failover from "+primary+" to "+standby.Name, "possible", "examine the WAL", "waited about")
	waitHealthy(t, name, 1)
	if all := getJSON[[]api.Incident](t, "history", name); len(all) != 2 {
		t.Errorf("want two incidents: %+v", all)
	}

	wal := awaitLeftover(t, name, api.LeftoverDivergedWAL)
	c.activate(".tabs a", "Manifest")
	c.Await(`!$(".incident")`)
	c.activate(".tabs a", "History")
	c.Await(`find(".incident", "Failover from") && find("td", "gave up")`)
	c.Screenshot("incidents")
	c.press("td", "Dismiss")
	c.Await(`find("dialog", %q)`, wal.Directories[0].Path)
	c.Screenshot("leftover-plan")
	c.confirm("Delete", name)
	awaitDeleted(t, wal)
	eventually(t, "the note and the task are gone", func() (bool, string) {
		out := fmt.Sprint(readStatus(t, name).Notes) + mustRun(t, "history", name)
		return !strings.Contains(out, "pgctl cluster leftover"), out
	})
}

func TestLeftoversAreDismissed(t *testing.T) {
	rareCase(t, "hosts")

	const name = "tidy"
	apply(t, manifest(name, 2))
	waitHealthy(t, name, 1)
	w := startWriter(t, name)
	if all := getJSON[api.Leftovers](t, "cluster", "leftover", "list", name); len(all.Leftovers)+len(all.SilentHosts) > 0 {
		t.Fatalf("a new cluster has %+v", all)
	}

	mustRun(t, "instance", "reinit", standbysOf(t, name)[0].Name, "--yes")
	waitHealthy(t, name, 1)
	old := awaitLeftover(t, name, api.LeftoverReinitialized)
	dir := old.Directories[0].Path
	mustRun(t, "cluster", "leftover", "delete", name, old.ID, "--dry-run")
	mustFail(t, "", "cluster", "leftover", "delete", name, old.ID, "--yes")
	wantOutput(t, mustRun(t, "cluster", "leftover", "delete", name, dir, "--confirm", name), "has no leftover")

	marker := filepath.Join(dir, "pgdata", "pgctl.incarnation")
	if err := os.Rename(marker, marker+".away"); err != nil {
		t.Fatal(err)
	}
	out := mustFail(t, "", "cluster", "leftover", "delete", name, old.ID, "--confirm", name)
	if err := os.Rename(marker+".away", marker); err != nil || !strings.Contains(out, "did not create") {
		t.Fatalf("foreign data: %v: %s", err, out)
	}

	dismiss(t, name, old)
	if out := mustRun(t, "events", "--audit"); !strings.Contains(out, "/leftovers/"+old.ID) {
		t.Errorf("the audit log lacks the dismissal:\n%s", out)
	}
	waitHealthy(t, name, 1)

	apply(t, manifest(name, 1))
	dismiss(t, name, awaitLeftover(t, name, api.LeftoverRemoved))
	primary, _ := primaryOf(t, name)
	killPostmaster(t, name, primary)
	awaitIncident(t, name, "crash and restart of "+primary, "exited unexpectedly", "none")
	waitForWrites(t, w)
	checkNoDataLoss(t, w)
}

func dismiss(t *testing.T, cluster string, l api.Leftover) {
	t.Helper()
	mustRun(t, "cluster", "leftover", "delete", cluster, l.ID, "--confirm", cluster)
	awaitDeleted(t, l)
}

// dismissLeftovers deletes all that pgctl lets go, except what a later undo needs. A fault may make that fail; the
// round then judges whether any data was harmed.
func (r *recoveryRound) dismissLeftovers() {
	var all api.Leftovers
	out, _ := runCLI("", "cluster", "leftover", "list", r.name, "-o", "json")
	_ = harness.DecodeOutput([]byte(out), &all)
	for _, l := range all.Leftovers {
		if l.Kind != api.LeftoverReplaced {
			_, err := runCLI("", "cluster", "leftover", "delete", r.name, l.ID, "--confirm", r.name)
			r.logf("dismissing %s: error %v", l.Description, err)
		}
	}
}

func TestDismissalEndsTheUndoOfARestore(t *testing.T) {
	rareCase(t, "backup")

	s, _ := newSingleStory(t, "final")
	mustRun(t, "restore", s.name, "--confirm", s.name)
	dismiss(t, s.name, awaitLeftover(t, s.name, api.LeftoverReplaced))
	if out := mustFail(t, "", "restore", s.name, "--revert", "--confirm", s.name); !strings.Contains(out, "dismissed") {
		t.Errorf("undo: %s", out)
	}
	mustRun(t, "psql", s.name, "-U", "postgres", "--", "-c", "create table still_there ()")
}

func TestFormerRaftDataIsDismissed(t *testing.T) {
	rareCase(t, "hosts")

	mustRun(t, "system", "setting", "set", "servers.timeout", "6s")
	killHost(t, "dev-1")
	waitForServers(t, "dev-4 has replaced dev-1", "dev-2", "dev-3", "dev-4")
	mustRun(t, "dev", "start", "dev-1")

	var all []api.Leftover
	eventually(t, "dev-1 has set its Raft data aside", func() (bool, string) {
		all = getJSON[api.Leftovers](t, "cluster", "leftover", "list").Leftovers
		return len(all) == 1 && all[0].Kind == api.LeftoverRaft, fmt.Sprint(all)
	})
	mustRun(t, "cluster", "leftover", "delete", all[0].ID, "--yes")
	awaitDeleted(t, all[0])
	waitForHosts(t)
}

// However synchronous_commit was lowered, and however shortly before the failure, the verdict is not "none".
func TestFailoverWithLoweredSynchronousCommit(t *testing.T) {
	rareCase(t, "ha")

	const name = "hasty"
	sql := func(statement string) { mustRun(t, "psql", name, "-U", "postgres", "--", "-c", statement) }
	failOver := func(lower func(), setting string) {
		waitHealthy(t, name, 2)
		_, host := primaryOf(t, name)
		lower()
		killHost(t, host)
		awaitIncident(t, name, "possible", setting)
		mustRun(t, "dev", "start", host)
	}

	apply(t, manifest(name, 3))
	failOver(func() { sql("alter role app set synchronous_commit = off") }, "off for role app")

	waitHealthy(t, name, 2)
	sql("alter role app reset synchronous_commit")
	lowered := strings.Replace(manifest(name, 3), `"15"`, `"15", parameters: {synchronous_commit: local}`, 1)
	failOver(func() { apply(t, lowered) }, "local in the manifest")
}
