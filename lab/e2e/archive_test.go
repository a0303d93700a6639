package e2e

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// The primary's host fails during an archive outage. The archive must have no gap afterwards: recovery from an
// earlier base backup crosses the timeline switch and finds every acknowledged row.
func TestArchiveRecoveryAcrossFailover(t *testing.T) {
	rareCase(t, "backup")

	archive := archiveDir(t)
	s := newBackupStory(t, "shelf", "15", "repository: "+archive)
	first := s.waitIdle(s.name, 1).Backups[0].ID
	w := startWriter(t, "shelf")
	waitForWrites(t, w)
	primary, host := primaryOf(t, "shelf")
	standby := map[string]string{"shelf-0": "shelf-1", "shelf-1": "shelf-0"}[primary]

	if err := os.Rename(archive, archive+".away"); err != nil {
		t.Fatal(err)
	}
	for range 3 {
		waitForWrites(t, w)
		switchSegment(t, "shelf", primary)
	}
	eventually(t, "status reports the archiving failure", func() (bool, string) {
		text := fmt.Sprintf("%+v", readStatus(t, "shelf"))
		want := []string{"is not being archived", "files", "pending", "no such file or directory"}
		return containsAll(text, want), text
	})
	killHost(t, host)
	waitForWrites(t, w)
	if err := os.Rename(archive+".away", archive); err != nil {
		t.Fatal(err)
	}
	waitForWrites(t, w)
	report := w.Stop()

	restored := s.restore("unshelved", "") // while the former primary, with its WAL, is still away
	if missing, err := w.MissingAt(t.Context(), restored); err != nil || len(missing) > 0 {
		t.Errorf("%d acknowledged rows are missing: %v", len(missing), err)
	}
	wantOutput(t, mustRun(t, "events", "unshelved"), "restored backup "+first)
	if countOf(eventKinds(t, "shelf", standby), "archive.gap") > 0 {
		t.Error("unexpected archive.gap event")
	}
	t.Logf("%d rows acknowledged, all recovered", report.Acknowledged)
	mustRun(t, "dev", "start", host)
	purgeCluster(t, "unshelved")
	purgeCluster(t, "shelf")
}

// archiveDir creates a directory that PostgreSQL can write to.
func archiveDir(t *testing.T) string {
	t.Helper()
	dir, err := os.MkdirTemp(filepath.Dir(testbed.dir), "archive-")
	if err == nil {
		err = os.Chmod(dir, 0o777)
	}
	if err != nil {
		t.Fatal(err)
	}
	return dir
}

// socketOf returns the Unix socket directory and port of an instance.
func socketOf(t *testing.T, cluster, instance string) (sockets, port string) {
	t.Helper()
	detail := readDetail(t, cluster)
	return filepath.Join(testbed.dir, hostOf(t, cluster, instance), "run"), fmt.Sprint(detail.Cluster.Status.Port)
}

// switchSegment switches to a new WAL segment and returns the name of the completed one.
func switchSegment(t *testing.T, cluster, instance string) string {
	t.Helper()
	sockets, port := socketOf(t, cluster, instance)
	// Minus 1: at a segment boundary, pg_walfile_name returns the next segment since PostgreSQL 17.
	target := "host=" + sockets + " port=" + port + " user=pgctl dbname=postgres"
	name, err := queryText(t, target, "pg_walfile_name(pg_switch_wal() - 1)")
	if err != nil {
		t.Fatal(err)
	}
	return name
}

// shellBlock matches a fenced sh block in Markdown.
var shellBlock = regexp.MustCompile("(?ms)^```sh\n(.*?)^```")

// runDocumented runs the shell block of a page in docs that starts with command. The values are old, new
// pairs to substitute in it.
func runDocumented(t *testing.T, page, command string, values ...string) {
	t.Helper()
	text, err := os.ReadFile("../../docs/" + page)
	if err != nil {
		t.Fatal(err)
	}
	for _, block := range shellBlock.FindAllStringSubmatch(string(text), -1) {
		if !strings.HasPrefix(block[1], command) {
			continue
		}
		script := strings.NewReplacer(values...).Replace(block[1])
		c := exec.Command("sh", "-ec", script)
		c.Dir = "/"
		c.Env = append(testbed.env, "PATH=/usr/lib/postgresql/15/bin:"+os.Getenv("PATH"))
		if out, err := c.CombinedOutput(); err != nil {
			t.Fatalf("%s%v\n%s", script, err, out)
		}
		return
	}
	t.Fatalf("docs/%s has no block starting with %q", page, command)
}
