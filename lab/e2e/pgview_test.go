package e2e

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/creack/pty"
	"github.com/jackc/pgx/v5"
	"golang.org/x/sys/unix"

	"github.com/pgctl/pgctl/api/pgview"
	"github.com/pgctl/pgctl/model"
)

// Under pgbench, the JSON and the terminal show a lock chain and a heavy writer as pg_locks and ps do. After the host
// is killed, its last seconds can be replayed. Prometheus watches all of it.
func TestPgview(t *testing.T) {
	mainPath(t, "monitoring")

	const cluster = "sampled"
	load := startIncident(t, cluster, 3, "15")
	prometheus := startPrometheus(t)
	load.checkJSON()
	load.checkReport()
	load.checkAccess()
	prometheus.checkLoad(load.instance)

	var before []pgview.Sample
	eventually(t, "three saved samples", func() (bool, string) {
		s := getJSON[pgview.Sample](t, "top", cluster, "--at", "2s")
		if s.Connections == nil || s.Connections.Blocked != 2 {
			return false, toJSON(s)
		}
		if len(before) == 0 || s.Time.After(before[len(before)-1].Time) {
			before = append(before, s)
		}
		return len(before) == 3, ""
	})
	host := hostOf(t, cluster, load.instance)
	top, press := load.openTop()
	press("", load.instance)
	killHost(t, host)
	eventually(t, "another instance is the primary", func() (bool, string) {
		primary, _ := primaryOf(t, cluster)
		return primary != "" && primary != load.instance, primary
	})
	press("", "is the primary now")
	press("q", "")
	if err := top.Wait(); err != nil {
		t.Errorf("pgctl top after a failover: %v", err)
	}
	if out := mustFail(t, "", "top", load.instance); !strings.Contains(out, "pgctl: no response from host "+host) {
		t.Errorf("while the host is down: %s", out)
	}
	mustRun(t, "dev", "start", host)
	for _, want := range before {
		eventually(t, "the old primary's sample is replayed", func() (bool, string) {
			got := getJSON[pgview.Sample](t, "top", cluster, "--at", want.Time.Format(time.RFC3339Nano))
			return got.Instance == load.instance && toJSON(got.Processes) == toJSON(want.Processes), toJSON(got)
		})
	}
	load.checkReport("--at", before[0].Time.Format(time.RFC3339Nano))
	prometheus.checkAfterFailover(cluster)
}

func TestPgviewOnNewestVersion(t *testing.T) {
	rareCase(t, "monitoring")

	load := startIncident(t, "samplednew", 1, installNewest(t))
	load.checkJSON()
	load.checkReport()
	load.checkInteractive()
}

// An incident is a cluster under pgbench, in which last waits for middle, middle waits for holder, and writer writes.
type incident struct {
	t                            *testing.T
	cluster, instance            string
	observer                     *pgx.Conn
	holder, middle, last, writer int
	onDisk                       bool // the kernel counts the writer's I/O
}

func startIncident(t *testing.T, cluster string, instances int, version string) *incident {
	apply(t, strings.NewReplacer(`"15"`, strconv.Quote(version), "app: []", "app: [superuser]").
		Replace(manifest(cluster, instances)))
	t.Cleanup(func() { purgeCluster(t, cluster) })
	target := dsn(t, cluster)
	session := func(statements ...string) *pgx.Conn {
		conn, err := pgx.Connect(t.Context(), target)
		for _, sql := range statements {
			if err == nil {
				_, err = conn.Exec(t.Context(), sql)
			}
		}
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = conn.Close(context.Background()) })
		return conn
	}
	start := func(conn *pgx.Conn, sql string) int {
		pid := int(conn.PgConn().PID())
		var wg sync.WaitGroup
		wg.Go(func() { _, _ = conn.Exec(t.Context(), sql) }) // runs until the test ends it
		t.Cleanup(wg.Wait)
		return pid
	}
	i := &incident{t: t, cluster: cluster}
	i.instance, _ = primaryOf(t, cluster)
	i.observer = session("create table stock (id int, n int)", "insert into stock values (1, 0), (2, 0)")
	i.holder = int(session("begin", "update stock set n = 1 where id = 1").PgConn().PID())
	i.middle = start(session("begin", "update stock set n = 2 where id = 2"), "update stock set n = 2 where id = 1")
	i.last = start(session(), "update stock set n = 3 where id = 2 -- \x1b[2J[red]")

	// The playground may be in memory, where writes are not counted, so the writer exports to a file elsewhere.
	file := fmt.Sprintf("/var/tmp/pgctl-test-%d-%s", os.Getpid(), cluster)
	t.Cleanup(func() { _ = os.Remove(file) })
	var disk unix.Statfs_t
	i.onDisk = unix.Statfs("/var/tmp", &disk) == nil && disk.Type != unix.TMPFS_MAGIC
	i.writer = start(session(), fmt.Sprintf(`do $$ begin loop
		copy (select repeat(md5(n::text), 8) from generate_series(1, 20000) n) to '%s'; perform pg_sleep(0.2);
		end loop; end $$`, file))

	const pgbench = "/usr/lib/postgresql/15/bin/pgbench"
	uri := parseURL(t, target)
	uri.RawQuery = "target_session_attrs=read-write"
	if out, err := exec.Command(pgbench, "--initialize", "--quiet", uri.String()).CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	startCommand(t, exec.Command(pgbench, "--client=4", "--rate=40", "--time=600", uri.String()))
	return i
}

// ps returns the titles of a process and its children by PID.
func ps(t *testing.T, pid int) map[int]string {
	out, err := exec.Command("ps", "-ww", "-o", "pid=,args=", "-p", fmt.Sprint(pid), "--ppid", fmt.Sprint(pid)).Output()
	if err != nil {
		t.Fatal(err)
	}
	titles := map[int]string{}
	for line := range strings.Lines(string(out)) {
		number, title, _ := strings.Cut(strings.TrimSpace(line), " ")
		child, _ := strconv.Atoi(number)
		titles[child] = title
	}
	return titles
}

func (i *incident) checkJSON() {
	eventually(i.t, "the sample agrees with pg_locks and ps", func() (bool, string) {
		s := getJSON[pgview.Sample](i.t, "top", i.cluster)
		if s.Connections == nil || s.Postgres.Commits == nil || *s.Postgres.Commits < 10 {
			return false, "no transaction rate: " + toJSON(s)
		}
		problem := i.compareLocks(s) + i.compareProcesses(s)
		return problem == "", problem + toJSON(s)
	})
}

func (i *incident) compareLocks(s pgview.Sample) string {
	var want string
	err := i.observer.QueryRow(i.t.Context(), `select
		coalesce(string_agg(w.pid || '>[' || h.pid || '] ', '' order by w.pid), '')
		from pg_locks w join pg_locks h on h.transactionid = w.transactionid and h.granted where not w.granted`).Scan(&want)
	if err != nil {
		i.t.Fatal(err)
	}
	got := ""
	for _, p := range s.Processes {
		if len(p.BlockedBy) > 0 {
			got += fmt.Sprintf("%d>%v ", p.PID, p.BlockedBy)
		}
	}
	if got != want || s.Connections.Blocked != 2 || !strings.Contains(got, fmt.Sprintf("%d>[%d]", i.last, i.middle)) {
		return fmt.Sprintf("waiters are %q, but pg_locks has %q\n", got, want)
	}
	return ""
}

func (i *incident) compareProcesses(s pgview.Sample) (problem string) {
	postmaster := slices.IndexFunc(s.Processes, func(p pgview.Process) bool { return p.Type == pgview.TypePostmaster })
	titles := ps(i.t, s.Processes[postmaster].PID)
	if len(titles) != len(s.Processes)+1 { // the sampler's own session is not listed
		return fmt.Sprintf("ps shows %v\n", titles)
	}
	var writer pgview.Process
	for n, p := range s.Processes {
		want := p.Type
		if p.Type == pgview.TypeClient {
			want = p.User + " " + p.Database + " " + p.Client
		}
		title := titles[p.PID]
		waiting := strings.HasSuffix(title, " waiting")
		if (n != postmaster && !strings.Contains(title, ": "+want)) || (p.BlockedBy != nil && !waiting) {
			problem += fmt.Sprintf("process %d is %q, but ps shows %q\n", p.PID, want, title)
		}
		if p.Write != nil && (writer.Write == nil || *p.Write > *writer.Write) {
			writer = p
		}
	}
	if i.onDisk && (writer.PID != i.writer || *writer.Write < 1<<20 || *writer.UserCPU == 0) {
		problem += fmt.Sprintf("the heaviest writer is %s, want %d\n", toJSON(writer), i.writer)
	}
	return problem
}

// checkReport checks the output of pgctl top without a terminal.
func (i *incident) checkReport(options ...string) {
	want := regexp.MustCompile(fmt.Sprintf(`(?ms)^Sessions +\d+ active / \d+ of maximum 100.*^data .*^wal .*`+
		`^%d +backend [^\n]* idle in transaction: update stock set n = 1 where id = 1\n`+
		`└%d +%[1]d +backend [^\n]* Lock:transactionid [^\n]*\n └%[3]d +%[2]d +backend [^\n]* -- \x{FFFD}\[2J`,
		i.holder, i.middle, i.last))
	writer := regexp.MustCompile(fmt.Sprintf(`(?m)^%d +backend +\d+ +\d+ +\S+ +\S+ .* copy \(select`, i.writer))
	eventually(i.t, "pgctl top shows the lock chain and the writer", func() (bool, string) {
		out, _ := runCLI("", append([]string{"top", i.cluster}, options...)...)
		return want.MatchString(out) && writer.MatchString(out), out
	})
	if !i.onDisk || options != nil {
		return
	}
	first := regexp.MustCompile(fmt.Sprintf(`QUERY\n%d +backend +\d+ +\d+ +\S+ +[\d.]+M `, i.writer))
	eventually(i.t, "the writer sorts first", func() (bool, string) {
		out, _ := runCLI("", "top", i.instance, "--once", "--sort", "write")
		return first.MatchString(out), out
	})
}

// checkAccess checks that every daemon serves the instance, but only to its team.
func (i *incident) checkAccess() {
	t := i.t
	ours := createToken(t, "sampled-ours", "--role", "viewer", "--team", "acme")
	theirs := createToken(t, "sampled-theirs", "--role", "operator", "--team", "ecom")
	path := "/v1/instances/" + i.instance
	for _, host := range []string{"dev-1", "dev-2", "dev-3", "dev-4"} {
		for _, c := range []struct{ token, method, path, want string }{
			{ours, "GET", path + "/pgview?format=bg_mon", fmt.Sprintf(`"locked_by":[%d]`, i.holder)},
			{ours, "GET", path + "/pgview/series?from=1m", `"blocked":2`},
			{ours, "GET", path + "/pgview?at=soon", `"field":"at"`},
			{ours, "POST", fmt.Sprintf("%s/processes/%d/terminate", path, i.holder), "permission denied"},
			{theirs, "GET", path + "/pgview", "no instance"},
			{theirs, "POST", fmt.Sprintf("%s/processes/%d/terminate", path, i.holder), "no instance"},
			{theirs, "GET", "/metrics", "pgctl_build_info"},
		} {
			eventually(t, c.method+" "+c.path+" on "+host, func() (bool, string) {
				body := requestWithToken(t, host, c.token, c.method, c.path)
				return strings.Contains(body, c.want) && (c.path != "/metrics" || !strings.Contains(body, i.cluster)), body
			})
		}
	}
}

// checkInteractive finds the holder in pgctl top on a terminal, and terminates it.
func (i *incident) checkInteractive() {
	t := i.t
	c, press := i.openTop()
	press("", "\uFFFD[2J[red]")
	press("\x1b[D", "paused")
	press(fmt.Sprintf("l/%d\rgk", i.holder), "Terminate")
	press("\t\r", "asked")
	eventually(t, "the holder is gone and the audit log says why", func() (bool, string) {
		log := toJSON(getJSON[[]model.AuditEntry](t, "events", "--audit"))
		entry := fmt.Sprintf(`/processes/%d/terminate","cluster":%q,"outcome":"done"`, i.holder, i.cluster)
		return !alive(i.holder) && strings.Contains(log, entry), log
	})
	press("q", "")
	if err := c.Wait(); err != nil {
		t.Errorf("pgctl top did not quit cleanly: %v", err)
	}
}

// openTop runs pgctl top in a terminal. press types keys and waits until want has been displayed.
func (i *incident) openTop() (c *exec.Cmd, press func(keys, want string)) {
	t := i.t
	c = testbed.command("top", i.cluster)
	c.Env = append(slices.Clone(c.Env), "TERM=xterm-256color", "LC_ALL=C.UTF-8")
	terminal, err := pty.StartWithSize(c, &pty.Winsize{Rows: 40, Cols: 220})
	if err != nil {
		t.Fatal(err)
	}
	var screen lockedText
	var wg sync.WaitGroup
	wg.Go(func() { _, _ = terminal.WriteTo(&screen) }) // ends with an error when the command exits
	t.Cleanup(func() { _ = c.Process.Signal(syscall.SIGKILL); wg.Wait(); _ = terminal.Close() })
	return c, func(keys, want string) {
		t.Helper()
		if _, err := terminal.WriteString(keys); err != nil {
			t.Fatal(err)
		}
		eventually(t, "the screen shows "+want, func() (bool, string) {
			return strings.Contains(screen.String(), want), strconv.Quote(screen.String())
		})
	}
}

// lockedText collects output for another goroutine.
type lockedText struct {
	mu   sync.Mutex
	text []byte
}

func (l *lockedText) Write(p []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.text = append(l.text, p...)
	return len(p), nil
}

func (l *lockedText) String() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return string(l.text)
}
