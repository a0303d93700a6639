package instance

import (
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"errors"
	"log/slog"
	"math/big"
	"net"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/pgctl/pgctl/internal/clock"
	"github.com/pgctl/pgctl/node"
	"github.com/pgctl/pgctl/node/api"
	"github.com/pgctl/pgctl/node/ha"
	"github.com/pgctl/pgctl/node/model"
	"github.com/pgctl/pgctl/provision/gate"
	"github.com/pgctl/pgctl/provision/postgres/config"
	"github.com/pgctl/pgctl/provision/postgres/control"
)

// bench is a host with a real PostgreSQL, for one instance.
type bench struct {
	t      *testing.T
	ctx    context.Context
	around Deps
	self   model.Instance
	task   node.Task
}

func newBench(t *testing.T) *bench {
	t.Helper()
	t.Parallel() // they mostly wait
	versions := control.Discover(t.Context(), control.BinDirs)
	if len(versions) == 0 {
		t.Skip("no PostgreSQL is installed")
	}
	dir, err := os.MkdirTemp("", "pgctl-instance")
	if err == nil {
		err = os.Chmod(dir, 0o755)
	}
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = os.RemoveAll(dir) })
	port := freePort(t)
	cert, key := selfSigned(t)
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	t.Cleanup(cancel)
	begun := time.Now()
	b := &bench{t: t, ctx: ctx, self: model.Instance{Name: "shop-0", Cluster: "shop", Host: "one", Incarnation: "aaaaaaaa"}}
	b.around = Deps{
		Host: "one", Address: "127.0.0.1", Disks: Disks{usual: dir}, SocketDir: filepath.Join(dir, "run"), OSUser: "postgres", DaemonUser: DaemonUser(),
		Clock: func() time.Duration { return time.Since(begun) },
		Passwords: func(context.Context, string) (map[string]string, error) {
			return map[string]string{config.ReplicationRole: "secret"}, nil
		},
		TLS:          func() (c, k, ca []byte, err error) { return cert, key, cert, nil },
		ConfirmEpoch: func(context.Context, string, model.Incarnation, model.Epoch) error { return nil },
		LiveStatus:   func(string) []api.Live { return nil },
		RecordEvent:  func(model.Event) {},
		Changed:      func(string) uint64 { return 1 },
		Leadership:   func(string) (model.Leadership, bool) { return model.Leadership{}, false },
		Gate:         (*gate.Gate)(nil),
		Versions:     func() []model.PostgresVersion { return versions }, Log: slog.New(slog.DiscardHandler),
	}
	b.task = node.Task{
		Cluster: model.Cluster{Name: "shop", Port: port, Spec: model.ClusterSpec{Version: versions[0].Major, Parameters: map[string]string{}}},
		Hosts:   map[string]model.Host{"one": {Name: "one", Address: "127.0.0.1"}},
	}
	return b
}

var given sync.Map // ports, so that none is given twice

func freePort(t *testing.T) int {
	t.Helper()
	for {
		listener, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}
		port := listener.Addr().(*net.TCPAddr).Port
		if err := listener.Close(); err != nil {
			t.Fatal(err)
		}
		if _, before := given.LoadOrStore(port, true); !before {
			return port
		}
	}
}

func selfSigned(t *testing.T) (cert, key []byte) {
	t.Helper()
	private, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	template := &x509.Certificate{
		SerialNumber: big.NewInt(1), Subject: pkix.Name{CommonName: "test"}, NotAfter: time.Now().Add(time.Hour),
		IsCA: true, BasicConstraintsValid: true, IPAddresses: []net.IP{net.IPv4(127, 0, 0, 1)},
	}
	der, err := x509.CreateCertificate(rand.Reader, template, template, private.Public(), private)
	if err != nil {
		t.Fatal(err)
	}
	pkcs8, err := x509.MarshalPKCS8PrivateKey(private)
	if err != nil {
		t.Fatal(err)
	}
	return pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der}), pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: pkcs8})
}

// employ is what a starting daemon does about the instance.
func (b *bench) employ() *localServer {
	b.t.Helper()
	opened, err := Open(b.around, b.self, b.task.Cluster)
	if err != nil {
		b.t.Fatal(err)
	}
	s := opened.(*localServer)
	b.t.Cleanup(func() { _ = s.Close() })
	s.know(b.task)
	return s
}

// do carries a step out that has to succeed.
func (b *bench) do(s *localServer, step ha.Step) {
	b.t.Helper()
	task := b.task
	task.Step = step
	if err := s.Do(b.ctx, task); err != nil {
		b.t.Fatalf("%s: %v", step.Do, err)
	}
}

// started makes a data directory and starts a server in it.
func (b *bench) started(standby bool) *localServer {
	b.t.Helper()
	s := b.employ()
	b.do(s, ha.Step{Do: ha.Initialize})
	b.do(s, ha.Step{Do: ha.Start, Standby: standby})
	b.t.Cleanup(func() { _, _ = s.pg.Stop(context.WithoutCancel(b.ctx), 3*time.Second) })
	if err := s.awaitRunning(b.ctx); err != nil {
		b.t.Fatal(err)
	}
	return s
}

func (b *bench) shows(s *localServer, setting string) string {
	b.t.Helper()
	value, err := s.pg.Show(b.ctx, setting)
	if err != nil {
		b.t.Fatal(err)
	}
	return value
}

// eventually polls a condition that must come true.
func (b *bench) eventually(what string, done func() bool) {
	b.t.Helper()
	for !done() {
		if clock.Sleep(b.ctx, 5*time.Millisecond) != nil {
			b.t.Fatal(what)
		}
	}
}

// TestUpkeepDoesNotBringAnOlderPostureBack: upkeep renders the files, a step changes the posture and
// writes them, and the upkeep's older ones must not be put in place after that.
func TestUpkeepDoesNotBringAnOlderPostureBack(t *testing.T) {
	b := newBench(t)
	s := b.started(false)
	for round := range 8 {
		b.task.Cluster.Spec.Parameters = map[string]string{"work_mem": strconv.Itoa(4096+round) + "kB"} // the server program checks it
		upkeep := make(chan error, 1)
		task := b.task
		s.know(task)
		go func() {
			refused, err := s.configure(b.ctx)
			upkeep <- errors.Join(refused, err)
		}()
		names := config.SyncNames(1, []string{model.Incarnation("bbbbbbbb").MemberName(model.Epoch(round + 1))})
		if err := clock.Sleep(b.ctx, time.Duration(round)*2*time.Millisecond); err != nil { // any moment of the upkeep
			t.Fatal(err)
		}
		if err := s.assume(b.ctx, func(p *runtimeConfig) { p.Names = names }); err != nil {
			t.Fatal(err)
		}
		if err := <-upkeep; err != nil {
			t.Fatal(err)
		}
		conf, err := os.ReadFile(filepath.Join(s.pg.PGData(), "postgresql.conf"))
		if err != nil || !strings.Contains(string(conf), "synchronous_standby_names = '"+names+"'") {
			t.Fatalf("round %d: the names of the step are gone again (%v)", round, err)
		}
	}
}

// TestAReloadThatWasNotSentIsMadeUp: a daemon is killed after it wrote that nobody is followed, and
// before the server was told. The next one must not believe the files.
func TestAReloadThatWasNotSentIsMadeUp(t *testing.T) {
	b := newBench(t)
	s := b.started(true)
	up := &upstream{Host: "127.0.0.1", Port: 1, Name: b.self.Incarnation.MemberName(3)}
	if err := s.assume(b.ctx, func(p *runtimeConfig) { p.Upstream = up }); err != nil {
		t.Fatal(err)
	}
	b.eventually("the upstream is not in force", func() bool { return b.shows(s, "primary_conninfo") != "" })
	s.runtimeConfig.Upstream = nil
	files, err := s.render(b.task.Cluster.Spec)
	if err == nil {
		err = s.save("posture.json", s.runtimeConfig)
	}
	if err == nil {
		_, err = s.pg.WriteFiles(b.ctx, files)
	}
	if err != nil {
		t.Fatal(err)
	}
	next := b.employ()
	if o := next.Observe(b.ctx); o.Upstream != up.Name {
		t.Fatalf("the server would go on streaming as %s, but %q is seen", up.Name, o.Upstream)
	}
	b.do(next, ha.Step{Do: ha.Detach, Epoch: 4})
	if got := b.shows(next, "primary_conninfo"); got != "" {
		t.Fatalf("detached, but in force is %s", got)
	}
	b.eventually("detached, but an upstream is seen", func() bool {
		o := next.Observe(b.ctx)
		return o.State == ha.Running && o.Upstream == ""
	})
}

// TestWaitingIsProvenAfterAnInterruptedProof: names were empty; the proof that commits wait again is
// interrupted after the names were written. The next attempt must prove it as well, since nothing but
// the checkpointer, which hangs here, makes commits wait.
func TestWaitingIsProvenAfterAnInterruptedProof(t *testing.T) {
	b := newBench(t)
	s := b.started(false)
	none, one := model.SyncRule{Primary: b.self.Incarnation, Version: 1}, model.SyncRule{Primary: b.self.Incarnation, Standbys: []model.Incarnation{"bbbbbbbb"}, Acks: 1, Version: 2}
	b.do(s, ha.Step{Do: ha.Confirm, Epoch: 1, Rule: &none, Joint: &none})
	pid := b.pidOf(s, "checkpointer")
	if err := syscall.Kill(pid, syscall.SIGSTOP); err != nil {
		t.Fatal(err)
	}
	defer func() { _ = syscall.Kill(pid, syscall.SIGCONT) }()
	for attempt := range 3 {
		task := b.task
		task.Step = ha.Step{Do: ha.Confirm, Epoch: 1, Rule: &one, Joint: &one}
		short, cancel := context.WithTimeout(b.ctx, 700*time.Millisecond)
		err := s.Do(short, task)
		cancel()
		if err == nil || s.runtimeConfig.Names != config.Nobody {
			t.Fatalf("attempt %d: nothing waits, but the names are %s (%v)", attempt, s.runtimeConfig.Names, err)
		}
		s = b.employ()
	}
}

func (b *bench) pidOf(s *localServer, worker string) int {
	b.t.Helper()
	conn, err := s.pg.Connect(b.ctx, "postgres")
	if err != nil {
		b.t.Fatal(err)
	}
	defer func() { _ = conn.Close(b.ctx) }()
	var pid int
	if err := conn.QueryRow(b.ctx, "select pid from pg_stat_activity where backend_type = $1", worker).Scan(&pid); err != nil {
		b.t.Fatal(err)
	}
	return pid
}

// TestADirectoryIsAdoptedAfterAKill: the daemon was killed between making the directory and noting it.
func TestADirectoryIsAdoptedAfterAKill(t *testing.T) {
	b := newBench(t)
	s := b.employ()
	b.do(s, ha.Step{Do: ha.Initialize})
	if err := os.Remove(filepath.Join(s.pg.Dir(), "state.json")); err != nil {
		t.Fatal(err)
	}
	s = b.employ()
	b.do(s, ha.Step{Do: ha.Start})
	t.Cleanup(func() { _, _ = s.pg.Stop(context.WithoutCancel(b.ctx), 3*time.Second) })
	if o := s.Observe(b.ctx); o.Local.SystemID == "" || o.Local.Mark != 1 {
		t.Fatalf("nobody will ever know whose data it is: %+v", o.Local)
	}
}

// TestAFullDiskHoldsUpNoStop: clients would find a former leader that is open, and stay with it.
func TestAFullDiskHoldsUpNoStop(t *testing.T) {
	b := newBench(t)
	s := b.started(false)
	blocked := filepath.Join(s.pg.Dir(), "posture.json.tmp")
	if err := os.MkdirAll(filepath.Join(blocked, "in the way"), 0o700); err != nil {
		t.Fatal(err)
	}
	task := b.task
	task.Step = ha.Step{Do: ha.Stop, Budget: ha.StopFailover}
	if err := s.Do(b.ctx, task); err == nil {
		t.Error("nobody is told that the instance is not left closed")
	}
	if o := s.Observe(b.ctx); o.State != ha.Down || o.Crashed {
		t.Errorf("%s, crashed: %t", o.State, o.Crashed)
	}
	if err := os.RemoveAll(blocked); err != nil {
		t.Fatal(err)
	}
	b.do(s, ha.Step{Do: ha.Start})
}

// TestSlotsAreSeenNotRemembered: a rewind removes them, and so may a full disk.
func TestSlotsAreSeenNotRemembered(t *testing.T) {
	b := newBench(t)
	s := b.started(false)
	b.task.View.Members = []model.Instance{{Name: "shop-1", Incarnation: "bbbbbbbb"}}
	b.do(s, ha.Step{Do: ha.MakeSlots, Slots: []string{"pgctl_bbbbbbbb"}})
	if o := s.Observe(b.ctx); len(o.Slots) != 1 || o.Slots[0] != "pgctl_bbbbbbbb" {
		t.Fatalf("made, but seen are %v", o.Slots)
	}
	if err := s.pg.DropSlot(b.ctx, "bbbbbbbb"); err != nil {
		t.Fatal(err)
	}
	if o := s.Observe(b.ctx); len(o.Slots) != 0 {
		t.Fatalf("gone, but seen are %v", o.Slots)
	}
}

// Who waits for a new standby sees how far its copy is.
func TestACopyTellsItsProgress(t *testing.T) {
	b := newBench(t)
	s := b.employ()
	s.copied, s.toCopy, s.copyBegan = 300<<20, 1200<<20, s.deps.Clock()-61*time.Second
	if seen := s.Observe(b.ctx); seen.Detail != "25 % of 1200 MiB are copied; redundancy is reduced for about 4 min more" || seen.Progress != s.copied {
		t.Errorf("%q, %d bytes", seen.Detail, seen.Progress)
	}
}

// TestOnlyALeaderThatStoppedPledges: whoever takes over in a switchover relies on the pledge, and on it that nobody is
// served any more. A server that had to be killed says nothing, since its log may have no proper end.
func TestOnlyALeaderThatStoppedPledges(t *testing.T) {
	b := newBench(t)
	s := b.started(false)
	told := ha.Local{}
	stop := b.task
	stop.Step = ha.Step{Do: ha.Stop, Budget: time.Second, Epoch: 4}
	stop.Tell = func() { told = s.Observe(b.ctx).Local }
	if err := syscall.Kill(b.pidOf(s, "checkpointer"), syscall.SIGSTOP); err != nil {
		t.Fatal(err)
	}
	if err := s.Do(b.ctx, stop); err != nil {
		t.Fatal(err)
	}
	if o := s.Observe(b.ctx); o.State != ha.Down || o.Local.Promise != 0 || o.Stopped != nil {
		t.Errorf("killed, it is %s, pledged to epoch %d, and says that it stopped at %v", o.State, o.Local.Promise, o.Stopped)
	}
	b.do(s, ha.Step{Do: ha.Start})
	stop.Budget = ha.StopPlanned
	if err := s.Do(b.ctx, stop); err != nil {
		t.Fatal(err)
	}
	if o := s.Observe(b.ctx); o.Stopped == nil || o.Stopped.Epoch != 4 || told.Promise != 4 {
		t.Errorf("it says that it stopped at %v; it had pledged to epoch %d", o.Stopped, told.Promise)
	}
}
