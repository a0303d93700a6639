package e2e

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/pgctl/pgctl/postgres/pgtest"
)

// stanza is a team's pgBackRest, whose configuration names a data directory that no longer exists.
type stanza struct {
	t   *testing.T
	dir string
}

func newStanza(t *testing.T) stanza {
	if _, err := exec.LookPath("pgbackrest"); err != nil || os.Getuid() != 0 {
		t.Skip("needs pgbackrest, and root to run it as postgres")
	}
	s := stanza{t, archiveDir(t)}
	s.shell(`printf '%s\n' [global] repo1-path=$PWD/repo lock-path=$PWD/lock spool-path=$PWD/spool log-level-file=off \
		log-path=$PWD compress-type=lz4 repo1-bundle=y start-fast=y [x] pg1-path=/var/lib/postgresql/15/gone >conf`)
	return s
}

func (s stanza) command(args string) string {
	return "pgbackrest --config=" + s.dir + "/conf --stanza=x " + args
}

// shell runs a script as postgres.
func (s stanza) shell(script string) {
	s.t.Helper()
	pgtest.Output(s.t, pgtest.Command(s.t, "/bin/sh", "-ec", "cd "+s.dir+"; "+script))
}

// onPrimary runs a command that connects to the primary, by the documented path.
func (s stanza) onPrimary(cluster, args string) {
	s.t.Helper()
	primary, host := primaryOf(s.t, cluster)
	sockets, port := socketOf(s.t, cluster, primary)
	link := filepath.Join(testbed.dir, host, "data", "pgdata", cluster)
	s.shell(s.command(fmt.Sprintf("--pg1-path=%s --pg1-socket-path=%s --pg1-port=%s %s", link, sockets, port, args)))
}

// restore recovers to the end of the archive, and returns the connection string.
func (s stanza) restore() string {
	const pgCtl = "/usr/lib/postgresql/15/bin/pg_ctl -D restored -l log "
	s.shell(s.command("--pg1-path=$PWD/restored restore") + `
		printf '%s\n' hot_standby=off "listen_addresses=''" "unix_socket_directories='$PWD'" >restored/postgresql.conf
		echo local all all trust >restored/pg_hba.conf
		` + pgCtl + "start")
	s.t.Cleanup(func() {
		_ = exec.Command("su", "postgres", "-c", "cd "+s.dir+"; "+pgCtl+"-m immediate stop").Run()
	})

	restored := "host=" + s.dir + " port=5432 user=app dbname=app"
	eventually(s.t, "pgBackRest's restore has ended", func() (bool, string) {
		_, err := queryText(s.t, restored, "1")
		log, _ := os.ReadFile(s.dir + "/log")
		return err == nil, fmt.Sprintf("%v\n%s", err, log)
	})
	return restored
}

// pgBackRest archives alone, and then asynchronously beside a repository. It fails for a while, during which pgctl
// takes a backup and the primary's host is lost. After a shutdown, it restores every row.
func TestArchiveCommand(t *testing.T) {
	rareCase(t, "backup")

	s := newStanza(t)
	spec := func(instances int, options, repository string) string {
		return manifest("ledger", instances,
			"patroni: {pg_hba: [local all postgres peer, hostssl all all all scram-sha-256]}",
			fmt.Sprintf("pgctl: {archiveCommand: %q, backup: {repository: %s}}",
				s.command(options+"archive-push %p"), repository))
	}
	apply(t, spec(2, "", "none"))
	waitHealthy(t, "ledger", 1)
	s.onPrimary("ledger", "stanza-create")
	s.onPrimary("ledger", "backup")

	s.shell("mv repo away")
	repository := archiveDir(t)
	apply(t, spec(2, "--archive-async ", repository))
	w := startWriter(t, "ledger")
	primary, host := primaryOf(t, "ledger")
	for range 2 {
		waitForWrites(t, w)
		switchSegment(t, "ledger", primary)
	}
	(&backupStory{t: t}).waitIdle("ledger", 1)
	eventually(t, "only the command is reported", func() (bool, string) {
		status := readStatus(t, "ledger")
		text := fmt.Sprintf("%+v", status.Problems)
		isReported := hasProblem(status.ClusterStatus, "archive-command-failing")
		return isReported && !strings.Contains(text, "is not being archived"), text
	})

	killHost(t, host)
	waitForWrites(t, w)
	s.shell("mv away repo")
	s.onPrimary("ledger", "check")
	mustRun(t, "dev", "start", host)
	waitForWrites(t, w)
	w.Stop()
	_, host = primaryOf(t, "ledger")
	apply(t, spec(0, "--archive-async ", repository))
	eventually(t, "the primary has stopped", func() (bool, string) {
		_, err := os.Stat(filepath.Join(testbed.dir, host, "data/pgdata/ledger/postmaster.pid"))
		return err != nil, "it is running"
	})

	if missing, err := w.MissingAt(t.Context(), s.restore()); err != nil || len(missing) > 0 {
		t.Errorf("%d acknowledged rows are missing: %v", len(missing), err)
	}
}
