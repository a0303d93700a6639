package e2e

import (
	"context"
	"crypto/tls"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgproto3"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/lab/drivers"
	"github.com/pgctl/pgctl/lab/harness"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/postgres/source"
	"github.com/pgctl/pgctl/provision/pki"
)

const strangerAddress = "127.0.0.77"

// A stranger is a listener that asks every client for its password, and counts the answers.
type stranger struct {
	port               int
	certificate        atomic.Pointer[tls.Certificate]
	clients, passwords atomic.Int32
}

func startStranger(t *testing.T, port int, certificate tls.Certificate) *stranger {
	t.Helper()
	listener, err := net.Listen("tcp", net.JoinHostPort(strangerAddress, strconv.Itoa(port)))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = listener.Close() })

	s := &stranger{port: port}
	s.certificate.Store(&certificate)
	go func() {
		for {
			conn, err := listener.Accept()
			if err != nil {
				return
			}
			go s.serve(conn)
		}
	}()
	return s
}

func (s *stranger) serve(conn net.Conn) {
	defer conn.Close()
	defer s.clients.Add(1)
	if _, err := pgproto3.NewBackend(conn, conn).ReceiveStartupMessage(); err != nil {
		return
	}
	_, _ = conn.Write([]byte("S")) // the handshake fails too

	encrypted := tls.Server(conn, &tls.Config{Certificates: []tls.Certificate{*s.certificate.Load()}})
	backend := pgproto3.NewBackend(encrypted, encrypted)
	if _, err := backend.ReceiveStartupMessage(); err != nil {
		return
	}
	backend.Send(&pgproto3.AuthenticationCleartextPassword{})
	_ = backend.Flush() // Receive fails too

	answer, _ := backend.Receive()
	if _, ok := answer.(*pgproto3.PasswordMessage); ok {
		s.passwords.Add(1)
	}
}

// expect starts a client, waits for its visit, and checks whether it has left a password.
func (s *stranger) expect(t *testing.T, name string, wantPassword bool, visit func()) {
	t.Helper()
	clients := s.clients.Load()
	passwords := s.passwords.Load()
	visit()

	eventually(t, name+" connects", func() (bool, string) { return s.clients.Load() > clients, "it has not" })
	if got := s.passwords.Load() > passwords; got != wantPassword {
		t.Errorf("%s has sent its password: %t, want %t", name, got, wantPassword)
	}
}

// certificateIn loads what the only server whose directory matches a pattern serves.
func certificateIn(t *testing.T, pattern string) (certificate tls.Certificate, dir string) {
	t.Helper()
	dirs, _ := filepath.Glob(filepath.Join(testbed.dir, pattern))
	if len(dirs) != 1 {
		t.Fatalf("%s matches %v", pattern, dirs)
	}
	certificate, err := tls.LoadX509KeyPair(dirs[0]+"/tls/server.crt", dirs[0]+"/tls/server.key")
	if err != nil {
		t.Fatal(err)
	}
	return certificate, dirs[0]
}

func certificateOfAnotherCA(t *testing.T) tls.Certificate {
	t.Helper()
	ca, err := pki.NewCA("another", time.Now())
	if err != nil {
		t.Fatal(err)
	}
	chain, key, err := ca.PEM()
	if err != nil {
		t.Fatal(err)
	}
	certificate, err := tls.X509KeyPair(chain, key)
	if err != nil {
		t.Fatal(err)
	}
	return certificate
}

// A listener with another cluster's certificate gets no password, and a released cluster keeps no lasting certificate.
func TestServerProvesItsCluster(t *testing.T) {
	rareCase(t, "access")

	const rules = "patroni: {pg_hba: [hostssl all postgres all password, hostssl all all all md5]}"
	apply(t, manifest("proven", 1, rules)+"---\n"+manifest("neighbor", 1))
	defer purgeCluster(t, "proven")
	waitHealthy(t, "proven", 0)
	waitHealthy(t, "neighbor", 0)
	neighbors, _ := certificateIn(t, "*/data/instances/neighbor-0/*")
	s := startStranger(t, storedCluster(t, "proven").Status.Port, neighbors)

	psqlAs := func(user string) func() {
		wantOutput(t, mustRun(t, "psql", "proven", "-U", user, "--", "-Atc", "select 'I am ' || user"), "I am "+user)
		return func() {
			psql := testbed.command("psql", "proven", "-U", user, "--", "-wc", "select")
			psql.Env = append(psql.Environ(), "PGHOSTADDR="+strangerAddress)
			_ = psql.Run() // the stranger admits nobody
		}
	}
	connectWith := func(login source.Login) func() {
		return func() { _, _ = login.Connect(t.Context(), model.Address{Host: strangerAddress, Port: s.port}, "app") }
	}
	careless := source.Login{User: "app", Password: "harmless", SSLMode: "require"}
	s.expect(t, "a client that demands no proof", true, connectWith(careless))
	s.expect(t, "a role of pgctl", false, connectWith(source.ClusterLogin("app", "harmless")))
	s.expect(t, "pgctl psql", false, psqlAs("app"))

	foreign := certificateOfAnotherCA(t)
	s.certificate.Store(&foreign)
	s.expect(t, "pgctl psql without SCRAM", false, psqlAs("postgres"))

	checkReleasedCertificate(t, "neighbor")
}

func checkReleasedCertificate(t *testing.T, cluster string) {
	before := dsn(t, cluster)
	wantOutput(t, mustRun(t, "release", cluster, "--plain", "--yes"), "its certificates expire within 30 days")
	certificate, dir := certificateIn(t, "*/data/plain/"+cluster+"-0-*")
	if end := certificate.Leaf.NotAfter; time.Until(end) > pki.ServingValidity {
		t.Errorf("the released certificate lasts until %s", end)
	}
	waitForResult(t, before, "current_user", "app")

	pidFile := filepath.Join(dir, "pgdata/postmaster.pid")
	text, _ := os.ReadFile(pidFile) // Sscan reports it
	var pid int
	if _, err := fmt.Sscan(string(text), &pid); err != nil {
		t.Fatal(err)
	}
	if err := syscall.Kill(pid, syscall.SIGINT); err != nil {
		t.Fatal(err)
	}
	eventually(t, "the released server stops", func() (bool, string) { return countFiles(t, pidFile) == 0, "it runs" })
}

// The real drivers write with the strings of pgctl dsn, directly and through the pooler, and across a failover. Those
// that can insist on SCRAM give a stranger no password.
func TestDriversDemandProof(t *testing.T) {
	rareCase(t, "clients")

	programs, err := drivers.Build(t.Context(), t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	const name = "demanding"
	apply(t, manifest(name, 3, "enableConnectionPooler: true"))
	defer purgeCluster(t, name)
	waitHealthy(t, name, 2)
	mustRun(t, "psql", name, "--", "-c", drivers.CreateTable)
	password := strings.TrimSpace(mustRun(t, "role", "password", name, "app"))

	start := func(ctx context.Context, driver api.Driver, text string) *drivers.Client {
		config := drivers.Config{Driver: driver, DSN: text, Password: password, Duration: 200 * time.Millisecond}
		c, err := programs.Start(ctx, config)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(c.Stop)
		return c
	}
	stringOf := func(driver api.Driver, pooler bool) string {
		return getJSON[api.DSN](t, "dsn", name, "--driver", string(driver), fmt.Sprint("--pooler=", pooler)).DSN
	}

	var all, following []*drivers.Client
	for _, driver := range api.Drivers {
		if !programs.Installed(driver) {
			t.Skipf("%s is not installed; see scripts/install-test-deps", driver)
		}
		clients := []*drivers.Client{
			start(t.Context(), driver, stringOf(driver, false)), start(t.Context(), driver, stringOf(driver, true)),
		}
		all = append(all, clients...)
		if driver != api.DriverNodePostgres && driver != api.DriverAsyncpg { // see the warnings of pgctl dsn
			following = append(following, clients...)
		}
	}
	if err := harness.Poll(t.Context(), waitTimeout, "all drivers to write", drivers.Progress(all)); err != nil {
		t.Fatal(err)
	}

	foreign := certificateOfAnotherCA(t)
	for n, c := range []struct {
		driver api.Driver
		pooler bool
	}{
		{api.DriverLibpq, false},
		{api.DriverPgx, false},
		{api.DriverPgx, true},
		{api.DriverPostgresJS, false},
		{api.DriverPostgresJS, true},
	} {
		s := startStranger(t, storedCluster(t, name).Status.Port+n, foreign)
		u := parseURL(t, stringOf(c.driver, c.pooler))
		u.Host = net.JoinHostPort(strangerAddress, strconv.Itoa(s.port))
		ctx, stop := context.WithCancel(t.Context())
		s.expect(t, u.String(), false, func() { start(ctx, c.driver, u.String()) })
		stop()
	}

	_, host := primaryOf(t, name)
	killHost(t, host)
	if err := harness.Poll(t.Context(), waitTimeout, "writes to resume", drivers.Progress(following)); err != nil {
		t.Fatal(err)
	}
	conn, err := pgx.Connect(t.Context(), dsn(t, name))
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close(t.Context())
	if err := drivers.Verify(t.Context(), conn, all); err != nil {
		t.Error(err)
	}
	mustRun(t, "dev", "start", host)
}
