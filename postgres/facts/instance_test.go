package facts

import (
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/pgctl/pgctl/internal/eventually"
	"github.com/pgctl/pgctl/postgres/pgtest"
	"github.com/pgctl/pgctl/postgres/wal"
)

// instance is a PostgreSQL instance created from its version's template.
type instance struct {
	*lab
	name   string
	data   string
	conf   map[string]string
	exited chan struct{} // closed when the postmaster is gone; nil before the first start
	pid    int
	frozen []int
	admin  *session // used by query
}

// defaults keep instances small, avoid background WAL, and disable the timeouts that would disconnect frozen
// processes.
var defaults = map[string]string{
	"listen_addresses": "''", "max_connections": "20", "shared_buffers": "8MB", "dynamic_shared_memory_type": "mmap",
	"max_logical_replication_workers": "0", "max_wal_senders": "10", "max_replication_slots": "10",
	"wal_keep_size": "64MB", "wal_log_hints": "on",
	"autovacuum": "off", "jit": "off", "lc_messages": "C", "log_line_prefix": "'%m [%p] '",
	"wal_sender_timeout": "0", "wal_receiver_timeout": "0",
	"wal_retrieve_retry_interval": "100ms", "wal_receiver_status_interval": "1s",
}

// createTemplate creates a data directory with an empty table t and without the unused template databases.
func (l *lab) createTemplate(data string) {
	pgtest.InitDB(l.T, l.bin, data)

	args := []string{"--single", "-D", data, "-c", "fsync=off", "-c", "exit_on_error=on"}
	for _, name := range []string{"max_connections", "max_wal_senders", "wal_log_hints"} { // must match on standbys
		args = append(args, "-c", name+"="+defaults[name])
	}
	single := pgtest.Command(l.T, filepath.Join(l.bin, "postgres"), append(args, "postgres")...)
	single.Stdin = strings.NewReader(`
create table t (x int)
update pg_database set datistemplate = false
drop database template0
drop database template1
`)
	pgtest.Output(l.T, single)
}

// newInstance creates an instance without starting it.
func (l *lab) newInstance(name string) *instance {
	l.Helper()
	s := &instance{lab: l, name: name, data: filepath.Join(l.dir, name), conf: maps.Clone(defaults)}
	pgtest.CreateOnce(l.T, l.bin, s.data, func() { l.createTemplate(s.data) })
	s.conf["unix_socket_directories"] = "'" + s.socket() + "'"
	l.must(os.Mkdir(s.socket(), 0o755))
	pgtest.Chown(l.T, s.socket())
	l.instances = append(l.instances, s)
	return s
}

// primary creates and starts a primary.
func (l *lab) primary(name string) *instance {
	l.Helper()
	s := l.newInstance(name)
	s.start()
	return s
}

// standby creates a standby from the template and waits until it streams from upstream.
func (l *lab) standby(name string, upstream *instance) *instance {
	l.Helper()
	s := l.newInstance(name)
	s.write("standby.signal", "")
	s.conf["primary_conninfo"] = upstream.conninfo(name)
	s.start()
	upstream.awaitStreaming(s)
	return s
}

// conninfo returns the quoted primary_conninfo with which the named standby connects to s.
func (s *instance) conninfo(name string) string {
	return fmt.Sprintf("'host=%s port=5432 user=postgres application_name=%s'", s.socket(), name)
}

// socket returns the socket directory. It is short because socket paths are limited to 107 bytes.
func (s *instance) socket() string { return s.data + ".s" }

func (s *instance) path(name string) string { return filepath.Join(s.data, name) }

// write puts a file into the data directory.
func (s *instance) write(name, text string) {
	s.Helper()
	dir := filepath.Dir(s.path(name))
	if dir != s.data && os.Mkdir(dir, 0o700) == nil {
		pgtest.Chown(s.T, dir)
	}
	tmp := s.data + ".new" // write atomically: PostgreSQL may check signal files at any time
	s.must(os.WriteFile(tmp, []byte(text), 0o600))
	pgtest.Chown(s.T, tmp)
	s.must(os.Rename(tmp, s.path(name)))
}

func (s *instance) has(name string) bool {
	_, err := os.Stat(s.path(name))
	return err == nil
}

func (s *instance) read(name string) string {
	s.Helper()
	text, err := os.ReadFile(s.path(name))
	s.must(err)
	return string(text)
}

func (s *instance) remove(name string) {
	s.Helper()
	s.must(os.Remove(s.path(name)))
}

func (s *instance) log() string {
	text, _ := os.ReadFile(s.data + ".log")
	return string(text)
}

// awaitLog waits until the PostgreSQL log contains line.
func (s *instance) awaitLog(line string) {
	s.Helper()
	eventually.True(s.T, fmt.Sprintf("%q in the log of %s", line, s.name), func() bool {
		return strings.Contains(s.log(), line)
	})
}

// launch starts the postmaster without waiting for it to accept connections.
func (s *instance) launch() {
	s.Helper()
	s.configure()
	out, err := os.OpenFile(s.data+".log", os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o644)
	s.must(err)
	defer out.Close()
	cmd := pgtest.Command(s.T, filepath.Join(s.bin, "postgres"), "-D", s.data)
	cmd.Stdout = out
	cmd.Stderr = out
	cmd.SysProcAttr.Setpgid = true
	s.must(cmd.Start())
	exited := make(chan struct{})
	s.exited = exited
	s.pid = cmd.Process.Pid
	go func() {
		_ = cmd.Wait() // the log has the exit reason
		close(exited)
	}()
}

// start starts the instance and waits until it accepts connections.
func (s *instance) start() {
	s.Helper()
	s.launch()
	s.awaitReady()
}

// awaitReady waits until the instance accepts connections.
func (s *instance) awaitReady() {
	s.Helper()
	eventually.True(s.T, s.name+" accepts sessions", func() bool {
		if !s.running() {
			s.Fatalf("%s exited during startup", s.name)
		}
		pidfile, _ := os.ReadFile(s.path("postmaster.pid"))
		lines := strings.Split(string(pidfile), "\n")
		return len(lines) > 7 && strings.TrimSpace(lines[7]) == "ready"
	})
}

func (s *instance) running() bool {
	if s.exited == nil {
		return false
	}
	select {
	case <-s.exited:
		return false
	default:
		return true
	}
}

// stop shuts the instance down with SIGINT (fast) or SIGQUIT (immediate), resuming frozen processes.
func (s *instance) stop(sig syscall.Signal) {
	s.Helper()
	s.signal(sig)
	s.thawAll()
	s.awaitExit()
}

// awaitExit waits until the postmaster has exited.
func (s *instance) awaitExit() {
	s.Helper()
	select {
	case <-s.exited:
	case <-time.After(waitTimeout):
		s.Fatalf("timed out waiting for %s to stop", s.name)
	}
}

func (s *instance) signal(sig syscall.Signal) {
	s.Helper()
	s.must(syscall.Kill(s.pid, sig))
}

// discard stops the instance, in any state, at the end of a test.
func (s *instance) discard() {
	if s.exited == nil {
		return
	}
	if s.running() {
		_ = syscall.Kill(s.pid, syscall.SIGQUIT)
	}
	s.thawAll()
	select {
	case <-s.exited:
	case <-time.After(waitTimeout):
		_ = syscall.Kill(s.pid, syscall.SIGKILL)
		s.Errorf("immediate shutdown of %s timed out", s.name)
	}
}

// configure writes postgresql.conf.
func (s *instance) configure() {
	s.Helper()
	var b strings.Builder
	for _, name := range slices.Sorted(maps.Keys(s.conf)) {
		fmt.Fprintf(&b, "%s = %s\n", name, s.conf[name])
	}
	s.write("postgresql.conf", b.String())
}

// set changes a parameter and reloads. value must be quoted as in postgresql.conf.
func (s *instance) set(name, value string) {
	s.Helper()
	s.conf[name] = value
	s.reload()
}

// reload applies s.conf and waits until new sessions see it. Other processes may lag.
func (s *instance) reload() {
	s.Helper()
	const loaded = "select pg_conf_load_time()"
	before := s.queryFresh(loaded)
	s.configure()
	s.signal(syscall.SIGHUP)
	eventually.True(s.T, "new settings", func() bool { return s.queryFresh(loaded) != before })
}

// setSyncNames changes synchronous_standby_names and runs a checkpoint, which makes the checkpointer load the
// value.
func (s *instance) setSyncNames(value string) {
	s.Helper()
	s.set("synchronous_standby_names", value)
	s.query("checkpoint")
}

// promote promotes a standby as pgctl does: with a signal file, SIGUSR1 and polling.
func (s *instance) promote() {
	s.Helper()
	s.write("promote", "")
	s.signal(syscall.SIGUSR1)
	s.awaitResult("select pg_is_in_recovery()", "f")
}

// control reads pg_control.
func (s *instance) control() wal.ControlData {
	s.Helper()
	data, err := os.ReadFile(s.path("global/pg_control"))
	s.must(err)
	c, err := wal.ParseControlData(data)
	s.must(err)
	return c
}

// history returns the path of a timeline history file, relative to the data directory.
func history(timeline int) string { return fmt.Sprintf("pg_wal/%08X.history", timeline) }
