package e2e

import (
	"bufio"
	"encoding/json"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pgctl/pgctl/api"
)

// The checks in this file are part of TestConsole.

func raise(t *testing.T, cluster, instance, severity, message string) {
	t.Helper()
	sql := fmt.Sprintf("do $$ begin raise %s '%s'; end $$", severity, message)
	if _, err := connectAsAgent(t, cluster, instance).Exec(t.Context(), sql); err != nil {
		t.Fatal(err)
	}
}

// startCLI starts a command that runs until the test ends, and returns a function that waits for its next line.
func startCLI(t testing.TB, args ...string) (nextLine func() string) {
	t.Helper()
	output, w, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	c := testbed.command(args...)
	c.Stdout = w
	startCommand(t, c)
	_ = w.Close()
	t.Cleanup(func() { _ = output.Close() })
	lines := bufio.NewReader(output)
	return func() string {
		t.Helper()
		_ = output.SetReadDeadline(time.Now().Add(waitTimeout))
		line, err := lines.ReadString('\n')
		if err != nil {
			t.Fatalf("pgctl %s: %v", strings.Join(args, " "), err)
		}
		return strings.TrimSpace(line)
	}
}

func startCommand(t testing.TB, c *exec.Cmd) {
	t.Helper()
	if err := c.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _, _ = c.Process.Kill(), c.Wait() })
}

func checkLogsCommand(t *testing.T, cluster, primary, standby string) {
	follow := startCLI(t, "logs", cluster, "-f", "--since", "1h", "--grep", "^marker", "--severity", "warning")
	for n, instance := range []string{primary, standby, primary} {
		raise(t, cluster, instance, "log", "marker below the severity")
		raise(t, cluster, instance, "warning", fmt.Sprintf("marker %d \x1b[2J", n))
		line := follow()
		for !strings.Contains(line, "marker") {
			line = follow()
		}
		if !containsAll(line, []string{instance, fmt.Sprintf(`WARNING:  marker %d \u001b[2J`, n)}) {
			t.Errorf("followed line %d: %q", n, line)
		}
	}
	for name, want := range map[string][]string{cluster: {primary, standby, primary}, standby: {standby}} {
		var got []string
		for line := range strings.Lines(mustRun(t, "logs", name, "--grep", `^marker \d`, "-o", "json")) {
			var e api.LogEntry
			if err := json.Unmarshal([]byte(line), &e); err != nil || e.PID == 0 || time.Since(e.Time).Abs() > time.Hour {
				t.Errorf("entry %s: %v", line, err)
			}
			got = append(got, e.Instance)
		}
		if !slices.Equal(got, want) {
			t.Errorf("pgctl logs %s has entries of %v, want %v", name, got, want)
		}
	}
}

func checkLogExport(t *testing.T, cluster, standby string) {
	syslog, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer syslog.Close()
	wantOutput(t, mustFail(t, "", "system", "setting", "set", "logs.export.syslog", "nowhere"), "tcp://")
	raise(t, cluster, standby, "warning", "exported")
	mustRun(t, "system", "setting", "set", "logs.export.syslog", "tcp://"+syslog.Addr().String())
	defer mustRun(t, "system", "setting", "set", "logs.export.syslog", "off")
	deadline := time.Now().Add(waitTimeout)
	_ = syslog.(*net.TCPListener).SetDeadline(deadline)
	for batch := ""; !containsAll(batch, []string{"[" + standby + "]", "WARNING:  exported"}); {
		conn, err := syslog.Accept()
		if err != nil {
			t.Fatal(err)
		}
		_ = conn.SetDeadline(deadline)
		batch, _ = bufio.NewReader(conn).ReadString(0) // until the connection is closed
		_ = conn.Close()
	}
}

// checkLogTable queries postgres_log on a standby, before and after a rotation at the size in watchedManifest.
func checkLogTable(t *testing.T, cluster, standby string) {
	conn := connectAsAgent(t, cluster, standby)
	awaitCount := func(want int) {
		t.Helper()
		eventually(t, "postgres_log has the entries", func() (bool, string) {
			var n int
			err := conn.QueryRow(t.Context(),
				`select count(*) from public.postgres_log where message = e'in "the",\ntable'`).Scan(&n)
			return n == want, fmt.Sprint(n, err)
		})
	}
	raise(t, cluster, standby, "log", "in \"the\",\ntable")
	awaitCount(1)

	sockets, port := socketOf(t, cluster, standby)
	_ = exec.Command("psql", "-h", sockets, "-p", port, "-U", "latin1-\xe9", "-w").Run() // logs invalid UTF-8
	files := filepath.Join(testbed.dir, "*/data/instances", standby, "*/log/postgresql.csv")
	if _, err := conn.Exec(t.Context(),
		"do $$ begin for i in 1..17 loop raise log '%', repeat('x', 1024 * 1024); end loop; end $$"); err != nil {
		t.Fatal(err)
	}
	eventually(t, "the CSV log is rotated", func() (bool, string) {
		return countFiles(t, files) == 1 && countFiles(t, files+".1") == 1, ""
	})
	raise(t, cluster, standby, "log", "in \"the\",\ntable")
	awaitCount(2)
}
