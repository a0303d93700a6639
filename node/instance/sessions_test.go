package instance

import (
	"errors"
	"fmt"
	"io"
	"net"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/pgctl/pgctl/internal/eventually"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node"
	"github.com/pgctl/pgctl/postgres/pgtest"
)

// A client that connected before the close but has not sent its startup packet would still be admitted by the
// old pg_hba.conf. A stream of new connections must not keep the close from finishing.
func TestCloseTerminatesPendingConnections(t *testing.T) {
	b := newFixture(t)
	s := b.start(false)
	if err := s.config.update(b.ctx, func(rc *runtimeConfig) { rc.Open = true }); err != nil {
		t.Fatal(err)
	}
	if err := s.pg.AwaitConfigLoaded(b.ctx); err != nil {
		t.Fatal(err)
	}
	address := net.JoinHostPort("127.0.0.1", fmt.Sprint(b.task.Cluster.Status.Port))
	silent, err := net.Dial("tcp", address)
	if err != nil {
		t.Fatal(err)
	}
	defer silent.Close()
	stop := make(chan struct{})
	var clients sync.WaitGroup
	defer clients.Wait()
	defer close(stop)
	for range 3 {
		clients.Go(func() {
			for {
				select {
				case <-stop:
					return
				default:
				}
				if conn, err := net.DialTimeout("tcp", address, time.Second); err == nil {
					_ = conn.SetDeadline(time.Now().Add(20 * time.Millisecond))
					_, _ = conn.Read(make([]byte, 1))
					_ = conn.Close()
				}
			}
		})
	}
	if err := s.executor.stopper.closeToClients(b.ctx); err != nil {
		t.Fatalf("close did not finish: %v", err)
	}
	_ = silent.SetReadDeadline(time.Now().Add(20 * time.Second))
	if _, err := silent.Read(make([]byte, 1)); !errors.Is(err, io.EOF) && !errors.Is(err, syscall.ECONNRESET) {
		t.Errorf("a connection from before the close survived: %v", err)
	}
}

// With a suspended postmaster, new connections hang while the agent's existing one still works.
func TestFrozenPostmasterFailsHealthCheck(t *testing.T) {
	b := newFixture(t)
	s := b.start(false)
	if err := s.CheckHealth(b.ctx, false); err != nil {
		t.Fatal(err)
	}
	seen, err := s.pg.Observe(b.ctx)
	if err != nil {
		t.Fatal(err)
	}
	if err := syscall.Kill(seen.PID, syscall.SIGSTOP); err != nil {
		t.Fatal(err)
	}
	eventually.True(b.t, "PostgreSQL is frozen", func() bool { return s.pg.Processes.Frozen(s.pg.PGData()) })
	err = s.CheckHealth(b.ctx, false)
	if again := syscall.Kill(seen.PID, syscall.SIGCONT); again != nil {
		t.Fatal(again)
	}
	if !errors.Is(err, node.ErrFrozen) {
		t.Errorf("health check = %v, want ErrFrozen", err)
	}
	eventually.True(b.t, "the health check passes again", func() bool { return s.CheckHealth(b.ctx, false) == nil })
}

// A backup tool that uses a member's application_name would acknowledge WAL that the member does not have.
func TestImpostorSenderIsTerminated(t *testing.T) {
	tool := filepath.Join(pgtest.Oldest(t).Bin, "pg_receivewal")
	b := newFixture(t)
	var mu sync.Mutex
	var reported []string
	b.deps.RecordEvent = func(e model.Event) {
		mu.Lock()
		defer mu.Unlock()
		reported = append(reported, e.Kind.String()+" "+e.Message)
	}
	s := b.start(false)
	name := strings.ToUpper(model.Incarnation("bbbbbbbb").MemberName(1)) // PostgreSQL ignores case here
	impostor := exec.CommandContext(b.ctx, tool, "--no-loop", "-D", t.TempDir(), "-d", fmt.Sprintf(
		"host=127.0.0.1 port=%d user=pgctl_replication password=secret application_name=%s sslmode=require",
		b.task.Cluster.Status.Port, name))
	if err := impostor.Start(); err != nil {
		t.Fatal(err)
	}
	ended := make(chan error, 1)
	go func() { ended <- impostor.Wait() }()
	eventually.True(b.t, "the impostor is terminated", func() bool {
		s.Observe(b.ctx)
		b.must(s.senders.reportImpostor(b.ctx, b.task))
		select {
		case <-ended:
			return true
		default:
			return false
		}
	})
	mu.Lock()
	defer mu.Unlock()
	text := strings.Join(reported, "\n")
	if !strings.Contains(text, "sender.terminated") || !strings.Contains(text, name) {
		t.Errorf("events: %s", text)
	}
}
