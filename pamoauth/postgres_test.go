package pamoauth

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/pgctl/pgctl/internal/eventually"
	"github.com/pgctl/pgctl/internal/testscope"
	"github.com/pgctl/pgctl/lab/issuer"
	"github.com/pgctl/pgctl/packaging/pam"
	"github.com/pgctl/pgctl/postgres/control"
	"github.com/pgctl/pgctl/postgres/pgtest"
)

// services are the module's options in the PAM service that a database of the same name uses.
var services = map[string]string{
	"postgres": "timeout=60",
	"hasty":    "timeout=1",
	"typo":     "timeout:5",
	"twice":    "timeout=5 timeout=6",
	"unknown":  "realm=/employees",
}

// postgres is a server with the real PAM module. It runs in a mount namespace with an /etc/pam.d of its own.
type postgres struct{ *pgtest.Server }

func must(t testing.TB, errs ...error) {
	t.Helper()
	if err := errors.Join(errs...); err != nil {
		t.Fatal(err)
	}
}

// withPAMServices returns a command line that runs its arguments as PostgreSQL's user, with dir as /etc/pam.d.
func withPAMServices(t testing.TB, dir string) []string {
	unshare := []string{"unshare", "--mount"}
	var setUser []string
	if os.Getuid() == 0 {
		setUser = []string{"setpriv", "--reuid=postgres", "--regid=postgres", "--clear-groups"}
	} else {
		unshare = append(unshare, "--map-current-user", "--keep-caps")
	}
	if exec.Command(unshare[0], append(unshare[1:], "true")...).Run() != nil {
		t.Skip("mount namespaces are not available")
	}
	return slices.Concat(unshare, []string{"sh", "-c", `mount --bind "$0" /etc/pam.d && exec "$@"`, dir}, setUser)
}

func startPostgres(t testing.TB) *postgres {
	testscope.NeedsServer(t)
	versions := control.Discover(t.Context(), control.BinDirs) // conda-forge's builds have no PAM
	if len(versions) == 0 {
		t.Fatal("the distribution's PostgreSQL is not installed")
	}

	dir, err := os.MkdirTemp("", "pgctl-pam") // pgtest.TempDir may be mounted noexec
	must(t, err)
	t.Cleanup(func() { os.RemoveAll(dir) })
	must(t, os.Chmod(dir, 0o755))
	must(t, os.WriteFile(dir+"/pam.so", pam.Library(runtime.GOARCH), 0o644))
	hba := "local all postgres trust\nlocal all app scram-sha-256\n"
	for name, options := range services {
		text := strings.ReplaceAll(pam.Service, pam.LibraryPath, dir+"/pam.so "+options)
		must(t, os.WriteFile(dir+"/"+name, []byte(text), 0o644))
		hba += fmt.Sprintf("local %s +team pam pamservice=%[1]s\n", name)
	}
	must(t, os.WriteFile(dir+"/pg_hba.conf", []byte(hba), 0o644))

	p := &postgres{pgtest.Start(t, pgtest.Options{
		Version:  versions[0],
		Settings: []string{"max_connections=250", "hba_file=" + dir + "/pg_hba.conf"},
		Wrapper:  withPAMServices(t, dir),
	})}
	t.Cleanup(func() {
		if strings.Contains(p.Log(), someToken) {
			t.Error("PostgreSQL's log has a token")
		}
	})
	p.sql(t, "CREATE ROLE team", "CREATE USER bob IN ROLE team", "CREATE USER alice IN ROLE team",
		"CREATE USER app PASSWORD 'secret'")
	return p
}

func (p *postgres) psql(user string, statements ...string) *exec.Cmd {
	psql := p.Command("psql", "-Xw", "-U", user)
	for _, statement := range statements {
		psql.Args = append(psql.Args, "-c", statement)
	}
	return psql
}

func (p *postgres) sql(t testing.TB, statements ...string) {
	t.Helper()
	pgtest.Output(t, p.psql("postgres", statements...))
}

func (p *postgres) login(database, user, password string) error {
	config, err := pgconn.ParseConfig(fmt.Sprintf("host=%s dbname=%s user=%s", p.Dir, database, user))
	if err != nil {
		return err
	}
	config.Password = password
	conn, err := pgconn.ConnectConfig(context.Background(), config)
	if err != nil {
		return err
	}
	return conn.Close(context.Background())
}

func (p *postgres) mustRefuse(t *testing.T, database, user, password string) {
	t.Helper()
	if err := p.login(database, user, password); err == nil || !strings.Contains(err.Error(), "PAM authentication") {
		t.Fatalf("got %v, want a failure of PAM", err)
	}
}

func (p *postgres) socket() string { return p.Dir + "-pam/socket" }

// serve runs the daemon's side until the test ends.
func (p *postgres) serve(t testing.TB, c *Checker, osUser string) {
	s := &Server{Checker: c, SocketDir: p.Dir, OSUser: osUser, Log: slog.New(slog.DiscardHandler)}
	done := make(chan error)
	go func() { done <- s.Run(t.Context()) }()
	t.Cleanup(func() { must(t, <-done) })
	p.awaitSocket(t)
}

func (p *postgres) awaitSocket(t testing.TB) {
	eventually.NoError(t, "the socket", func() error {
		if info, err := os.Stat(p.socket()); err != nil || info.Mode().Perm() != 0o666 {
			return errors.New("not ready")
		}
		return nil
	})
}

// impersonate accepts requests in place of the daemon and passes their connections to handle.
func (p *postgres) impersonate(t *testing.T, handle func(net.Conn)) {
	listener, err := listen(filepath.Dir(p.socket()))
	must(t, err)
	t.Cleanup(func() { listener.Close() })
	go func() {
		for conn, err := listener.Accept(); err == nil; conn, err = listener.Accept() {
			_, _ = readLogin(bufio.NewReader(conn))
			handle(conn)
			conn.Close()
		}
	}()
}

func (p *postgres) parallelLogins(t testing.TB, n int) {
	var wg sync.WaitGroup
	for range n {
		wg.Go(func() {
			if err := p.login("postgres", "bob", someToken); err != nil {
				t.Error(err)
			}
		})
	}
	wg.Wait()
}

func TestLoginWithSeveralSocketDirectories(t *testing.T) {
	t.Parallel()
	p := startPostgres(t)
	p.Stop()
	p.Settings = append(p.Settings, "unix_socket_directories="+p.Dir+","+p.Data)
	p.Start()

	address := issuer.Start(t)
	p.serve(t, checkerOf(Config{Issuer: address, Audience: audience}), "postgres")
	must(t, p.login("postgres", "bob", issuer.Login(t, address, issuer.ClientID, "bob", audience).Access))
}

func TestPostgres(t *testing.T) {
	t.Parallel()
	p := startPostgres(t)

	t.Run("psql with a token of a real issuer", func(t *testing.T) {
		address := issuer.Start(t)
		token := issuer.Login(t, address, issuer.ClientID, "bob", audience).Access
		p.serve(t, checkerOf(Config{Issuer: address, Audience: audience}), "postgres")
		psql := p.psql("bob", "SELECT current_user")
		psql.Env = append(psql.Env, "PGPASSWORD="+token)
		if out, err := psql.CombinedOutput(); err != nil || !strings.Contains(string(out), "bob") {
			t.Fatalf("%v\n%s", err, out)
		}
		p.mustRefuse(t, "postgres", "alice", token)
		p.mustRefuse(t, "postgres", "bob", someToken)
		for _, database := range []string{"typo", "twice", "unknown"} {
			p.mustRefuse(t, database, "bob", token)
		}
	})

	t.Run("long tokens arrive intact", func(t *testing.T) {
		got := make(chan string, 1)
		c, _ := tokenInfo(t, func(w http.ResponseWriter, r *http.Request) {
			got <- r.FormValue("access_token")
			answer(200, validInfo)(w, r)
		})
		p.serve(t, c, "postgres")
		for _, size := range []int{1, 511, 512, 513, 8192, maxTokenSize} {
			token := strings.Repeat("a", size-1) + "z"
			if must(t, p.login("postgres", "bob", token)); <-got != token {
				t.Errorf("a token of %d bytes was altered", size)
			}
		}
		for _, size := range []int{0, maxTokenSize + 1} {
			if p.login("postgres", "bob", strings.Repeat("a", size)) == nil {
				t.Errorf("a token of %d bytes was accepted", size)
			}
		}
	})

	t.Run("200 parallel logins cause one request", func(t *testing.T) {
		c, requests := tokenInfo(t, func(w http.ResponseWriter, r *http.Request) {
			time.Sleep(200 * time.Millisecond) // lets logins pile up
			answer(200, validInfo)(w, r)
		})
		p.serve(t, c, "postgres")
		if p.parallelLogins(t, 200); requests.Load() != 1 {
			t.Errorf("%d requests", requests.Load())
		}
	})

	t.Run("no daemon", func(t *testing.T) { p.mustRefuse(t, "postgres", "bob", someToken) })
	for _, reply := range []string{"", "PAS", "PASS\x00", "pass", replyUnavailable, replyPass} {
		t.Run("reply "+reply, func(t *testing.T) {
			p.impersonate(t, func(conn net.Conn) { _, _ = io.WriteString(conn, reply) })
			if reply == replyPass {
				must(t, p.login("postgres", "bob", someToken))
			} else {
				p.mustRefuse(t, "postgres", "bob", someToken)
			}
		})
	}
	t.Run("other OS users", p.checkOtherOSUsers)
	t.Run("hung daemon", p.checkHungDaemon) // stops PostgreSQL
}

func (p *postgres) checkOtherOSUsers(t *testing.T) {
	if os.Getuid() != 0 {
		t.Skip("only root can act as several users")
	}
	t.Run("client", func(t *testing.T) {
		c, _ := tokenInfo(t, answer(200, validInfo))
		p.serve(t, c, "nobody")
		p.mustRefuse(t, "postgres", "bob", someToken)
	})
	t.Run("server", func(t *testing.T) {
		// Perl is essential on Debian. The program prints how many bytes the module sends it.
		// The socket gets its name once it listens: a login between bind and listen would never reach it.
		const program = `use IO::Socket::UNIX;
			alarm 120;
			umask 0111;
			$l = IO::Socket::UNIX->new(Local => "$ARGV[0]~", Listen => 1) or die $!;
			rename("$ARGV[0]~", $ARGV[0]) or die $!;
			$c = $l->accept;
			print 0 + sysread($c, $_, 4096);
			unlink $ARGV[0]`
		var out strings.Builder
		impostor := exec.Command("perl", "-e", program, p.socket())
		impostor.Stdout = &out
		impostor.SysProcAttr = &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: 65534, Gid: 65534}}
		must(t, os.Chmod(filepath.Dir(p.socket()), 0o777), impostor.Start())
		p.awaitSocket(t)
		p.mustRefuse(t, "postgres", "bob", someToken)
		if must(t, impostor.Wait()); out.String() != "0" {
			t.Errorf("the impostor received %s bytes", &out)
		}
	})
}

// checkHungDaemon has a daemon that accepts a login 30 seconds late: before the module's timeout, but only if nothing
// has ended the wait.
func (p *postgres) checkHungDaemon(t *testing.T) {
	waiting := make(chan bool, 1)
	abandoned := make(chan bool, 1)
	p.impersonate(t, func(conn net.Conn) {
		waiting <- true
		_ = conn.SetReadDeadline(time.Now().Add(30 * time.Second))
		_, err := conn.Read(make([]byte, 1))
		abandoned <- err == io.EOF
		_, _ = io.WriteString(conn, replyPass)
	})
	check := func(cause, database string, whileWaiting func()) {
		result := make(chan error)
		go func() { result <- p.login(database, "bob", someToken) }()
		select {
		case <-waiting:
			whileWaiting()
			if err := <-result; !<-abandoned || err == nil {
				t.Fatalf("%s did not end the login: %v", cause, err)
			}
		case err := <-result:
			t.Fatalf("the login ended before it reached the daemon: %v", err)
		}
	}
	setTimeout := func(value string) {
		p.sql(t, "ALTER SYSTEM SET authentication_timeout = '"+value+"'", "SELECT pg_reload_conf()")
		eventually.NoError(t, "the reload", func() error {
			if out, _ := p.psql("postgres", "SHOW authentication_timeout").Output(); !strings.Contains(string(out), value) {
				return errors.New(string(out))
			}
			return nil
		})
	}
	check("the module's timeout", "hasty", func() {})
	setTimeout("3s")
	check("authentication_timeout", "postgres", func() {})
	setTimeout("1min")
	check("a fast shutdown", "postgres", p.Stop)
}

// BenchmarkLogin alternates logins with a cached token and with SCRAM, and counts the requests to the provider that
// 200 parallel logins cause.
func BenchmarkLogin(b *testing.B) {
	p := startPostgres(b)
	c, requests := tokenInfo(b, answer(200, validInfo))
	p.serve(b, c, "postgres")
	p.parallelLogins(b, 200)
	asked := requests.Load()
	var times [2][]time.Duration
	for b.Loop() {
		for n, credentials := range [][2]string{{"bob", someToken}, {"app", "secret"}} {
			start := time.Now()
			must(b, p.login("postgres", credentials[0], credentials[1]))
			times[n] = append(times[n], time.Since(start))
		}
	}
	medianMs := func(all []time.Duration) float64 {
		slices.Sort(all)
		return all[len(all)/2].Seconds() * 1000
	}
	b.ReportMetric(medianMs(times[0]), "token-ms")
	b.ReportMetric(medianMs(times[1]), "scram-ms")
	b.ReportMetric(medianMs(times[0])/medianMs(times[1]), "token/scram")
	b.ReportMetric(float64(asked), "requests/200-logins")
}
