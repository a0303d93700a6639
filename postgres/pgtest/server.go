package pgtest

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"github.com/pgctl/pgctl/internal/eventually"
	"github.com/pgctl/pgctl/internal/testport"
	"github.com/pgctl/pgctl/internal/testscope"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/postgres/config"
	"github.com/pgctl/pgctl/postgres/control"
	"github.com/pgctl/pgctl/system/process"
)

// Options describe a server. All are optional.
type Options struct {
	Version   model.PostgresVersion // Oldest by default
	Name      string                // the cluster_name; servers with different names have different system identifiers
	Superuser string                // postgres by default
	InitDB    []string              // arguments for InitDB
	Settings  []string              // each is NAME=VALUE
	TCP       bool                  // listen on 127.0.0.1 too
	// Wrapper is a command line that gets the postmaster's appended, and must exec it as PostgreSQL's OS user.
	Wrapper []string
}

// Server is a PostgreSQL server that pgctl does not manage. It ends with the test, and shows its log on a failure.
type Server struct {
	Options
	Dir  string // has the Unix socket and the log, and is the working directory of Command
	Data string // the data directory
	Port int
	PID  int // of the latest postmaster

	t      testing.TB
	exited chan struct{} // closed when the latest postmaster is gone
}

// Start creates and starts a server. It skips the test under -short.
func Start(t testing.TB, o Options) *Server {
	t.Helper()
	s := newServer(t, o)
	s.createData()
	s.Start()
	return s
}

// StartForAgent is like Start, and also returns the handle with which an agent queries the server. It requires o.Name,
// and makes the agent's role the superuser.
func StartForAgent(t testing.TB, o Options) (*Server, *control.Handle) {
	t.Helper()
	o.Superuser = config.AgentRole
	s := newServer(t, o)
	instance, err := control.NewHandle(control.Options{
		Data: s.Dir, Name: s.Name, Incarnation: "aaaaaaaa", Version: s.Version, SocketDir: s.Dir, Port: s.Port,
		Processes: process.Local{}, Log: slog.New(slog.DiscardHandler),
	})
	must(t, err)
	must(t, os.MkdirAll(instance.Dir(), 0o755))
	Chown(t, instance.Dir())

	s.Data = instance.PGData()
	s.createData()
	s.Start()
	return s, instance
}

// StartStandby starts a standby of s with the same options. It passes args to pg_basebackup.
func (s *Server) StartStandby(args ...string) *Server {
	s.t.Helper()
	standby := newServer(s.t, s.Options)
	defaults := []string{"--pgdata=" + standby.Data, "--checkpoint=fast", "--no-sync", "--write-recovery-conf"}
	s.Run("pg_basebackup", append(defaults, args...)...)
	standby.Start()
	return standby
}

func newServer(t testing.TB, o Options) *Server {
	t.Helper()
	testscope.NeedsServer(t)
	if o.Version.Bin == "" {
		o.Version = Oldest(t)
	}
	o.Superuser = cmp.Or(o.Superuser, "postgres")

	dir := filepath.Join(TempDir(t), "run") // pgctl creates directories beside that of the socket
	must(t, os.Mkdir(dir, 0o755))
	Chown(t, dir)

	s := &Server{Options: o, Dir: dir, Data: filepath.Join(dir, "data"), Port: 5432, t: t}
	if o.TCP {
		s.Port = testport.Reserve(t)
	}
	t.Cleanup(s.close)
	return s
}

func (s *Server) createData() {
	s.t.Helper()
	args := append([]string{"--username=" + s.Superuser}, s.InitDB...)
	key := fmt.Sprintln(s.Version.Bin, s.Name, args)
	CreateOnce(s.t, key, s.Data, func() { InitDB(s.t, s.Version.Bin, s.Data, args...) })
}

// Start starts a server that is not running, and waits until it accepts connections.
func (s *Server) Start() {
	s.t.Helper()
	log, err := os.OpenFile(s.logFile(), os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o644)
	must(s.t, err)
	defer log.Close()

	cmd := s.postmaster()
	cmd.Stderr = log
	must(s.t, cmd.Start())
	exited := make(chan struct{})
	s.exited = exited
	s.PID = cmd.Process.Pid
	go func() {
		_ = cmd.Wait() // the log has the reason
		close(exited)
	}()

	eventually.True(s.t, "PostgreSQL accepts connections", func() bool { return s.isReady() || s.isDown() })
	if s.isDown() {
		s.t.Fatal("PostgreSQL exited during startup")
	}
}

func (s *Server) postmaster() *exec.Cmd {
	settings := []string{"listen_addresses=", "fsync=off", "cluster_name=" + s.Name}
	if s.TCP {
		settings = append(settings, "listen_addresses=127.0.0.1")
	}
	cmd := s.Command("postgres", "-D", s.Data, "-k", s.Dir, "-p", strconv.Itoa(s.Port))
	for _, setting := range append(settings, s.Settings...) {
		cmd.Args = append(cmd.Args, "-c", setting)
	}

	if s.Wrapper != nil {
		return exec.Command(s.Wrapper[0], slices.Concat(s.Wrapper[1:], cmd.Args)...)
	}
	return cmd
}

// isReady reads postmaster.pid, whose lines are listed in PostgreSQL's src/include/utils/pidfile.h.
func (s *Server) isReady() bool {
	const pid, status = 0, 7
	text, _ := os.ReadFile(filepath.Join(s.Data, "postmaster.pid")) // missing at first
	lines := strings.Split(string(text), "\n")
	return len(lines) > status && lines[pid] == strconv.Itoa(s.PID) && strings.TrimSpace(lines[status]) == "ready"
}

func (s *Server) isDown() bool {
	select {
	case <-s.exited:
		return true
	default:
		return s.exited == nil
	}
}

// Stop performs a fast shutdown.
func (s *Server) Stop() {
	s.t.Helper()
	must(s.t, syscall.Kill(s.PID, syscall.SIGINT))
	eventually.True(s.t, "PostgreSQL stops", s.isDown)
}

// Kill ends all processes of the server with SIGKILL.
func (s *Server) Kill() {
	s.t.Helper()
	must(s.t, process.Local{}.KillAll(context.Background(), s.Data))
	eventually.True(s.t, "PostgreSQL is gone", s.isDown)
}

func (s *Server) close() {
	if s.t.Failed() {
		log := s.Log()
		s.t.Logf("the log of PostgreSQL in %s ends with:\n%s", s.Dir, log[max(0, len(log)-2000):])
	}
	if s.isDown() {
		return
	}

	// Unlike SIGKILL, an immediate shutdown frees the shared memory. The signals fail only if the process is gone.
	_ = syscall.Kill(s.PID, syscall.SIGQUIT)
	_ = syscall.Kill(s.PID, syscall.SIGCONT)
	eventually.True(s.t, "PostgreSQL stops", s.isDown)
}

func (s *Server) logFile() string { return filepath.Join(s.Dir, "log") }

// Log returns all that the server has logged.
func (s *Server) Log() string {
	text, _ := os.ReadFile(s.logFile()) // missing before the first start
	return string(text)
}

// DSN returns the superuser's connection string for the database postgres, in keyword/value form.
func (s *Server) DSN() string {
	return fmt.Sprintf("host=%s port=%d user=%s dbname=postgres", s.Dir, s.Port, s.Superuser)
}

// Command returns a command for one of PostgreSQL's programs. Its environment names Data and the connection of DSN.
func (s *Server) Command(program string, args ...string) *exec.Cmd {
	cmd := Command(s.t, filepath.Join(s.Version.Bin, program), args...)
	cmd.Dir = s.Dir
	cmd.Env = append(cmd.Env,
		"PGDATA="+s.Data, "PGHOST="+s.Dir, "PGPORT="+strconv.Itoa(s.Port), "PGUSER="+s.Superuser, "PGDATABASE=postgres")
	return cmd
}

// Run returns the Output of Command.
func (s *Server) Run(program string, args ...string) string {
	s.t.Helper()
	return Output(s.t, s.Command(program, args...))
}

// SQL runs a script in psql, with further arguments, and returns the rows unaligned and without headers.
func (s *Server) SQL(script string, args ...string) string {
	s.t.Helper()
	psql := s.Command("psql", append([]string{"-XAtq", "--set=ON_ERROR_STOP=1"}, args...)...)
	psql.Stdin = strings.NewReader(script)
	return Output(s.t, psql)
}
