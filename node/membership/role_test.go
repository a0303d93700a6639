package membership_test

import (
	"fmt"
	"net"
	"os"
	"strings"
	"testing"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/membership"
	"github.com/pgctl/pgctl/provision/config"
	"github.com/pgctl/pgctl/raftstore"
	"github.com/pgctl/pgctl/raftstore/storetest"
)

// newAgent returns the agent db2, which knows the server db1 and the agent db3.
func newAgent(t *testing.T) *daemon {
	d := newDaemon(t, "db2")
	d.Store = storetest.New(t)
	d.register(model.Host{Name: "db1", Server: true})
	d.register(model.Host{Name: "db3"})
	return d
}

func (d *daemon) invite(from, key string) (any, error) {
	return d.Methods()["invite"].Serve(d.t.Context(), from, fmt.Appendf(nil, `{"secretKey": %q}`, key))
}

func TestRefusedInvitationChangesNothing(t *testing.T) {
	d := newAgent(t)
	for _, from := range []string{"db3", "stranger"} {
		_, err := d.invite(from, "key")
		wantError(t, err, model.CodeUnauthorized, from)
	}
	_, err := d.invite("db1", "")
	wantError(t, err, model.CodeInvalid, "secret key")

	taken, err := net.Listen("tcp", d.Config.Listen.Raft)
	must(t, err)
	defer taken.Close()
	_, err = d.invite("db1", "key")
	wantError(t, err, model.CodeUnavailable, d.Config.Listen.Raft)

	if files, _ := os.ReadDir(d.Config.DataDir); len(files) > 0 || d.restarts > 0 {
		t.Errorf("got the files %v and %d restarts", files, d.restarts)
	}
}

func TestHostHasTheSecretKeyOnlyAsAServer(t *testing.T) {
	d := newAgent(t)
	expectAtStart := func(isServer bool) {
		t.Helper()
		cfg := d.Config
		cfg.Cluster.Server = membership.IsServer(cfg)
		membership.RemoveStaleSecretKey(cfg, discard)
		if _, err := cfg.ReadSecretKey(); cfg.Cluster.Server != isServer || (err == nil) != isServer {
			t.Fatalf("server: %v, want %v; reading the key: %v", cfg.Cluster.Server, isServer, err)
		}
	}

	for range 2 { // a former server may be invited again
		first, err := d.invite("db1", "key")
		must(t, err)
		if repeated, err := d.invite("db1", "key"); err != nil || repeated != first {
			t.Fatalf("a repeated invitation returns %v and %v, want %v", repeated, err, first)
		}
		expectAtStart(true)

		_, err = raftstore.Leave(d.Config.RaftDir())
		must(t, err)
		expectAtStart(false)
	}
}

func TestInitialServerThatHasLeftStaysAnAgent(t *testing.T) {
	cfg := config.Daemon{DataDir: t.TempDir()}
	cfg.Cluster.Server = true
	cfg.Cluster.Servers = []string{"db1=10.0.0.1:7433"}
	if !membership.IsServer(cfg) {
		t.Error("an initial server starts as an agent")
	}

	must(t, os.Mkdir(cfg.RaftDir(), 0o700))
	_, err := raftstore.Leave(cfg.RaftDir())
	must(t, err)
	if membership.IsServer(cfg) {
		t.Error("it would form a second group")
	}
}

func TestSoleInitialServerFormsNoSecondGroup(t *testing.T) {
	for _, c := range []struct {
		initial, seeds string
		isVetoed       bool
	}{
		{initial: "db1=one:7433"},
		{initial: "db1=one:7433", seeds: "one:7433"},
		{initial: "db1=one:7433", seeds: "one:7433 two:7433", isVetoed: true},
		{initial: "db1=one:7433 db2=two:7433", seeds: "three:7433"}, // they ask each other
	} {
		l := membership.Locator{Seeds: config.Seeds{Raft: strings.Fields(c.seeds)}}
		l.Config.Cluster.Servers = strings.Fields(c.initial)
		if veto := l.BootstrapVeto(); (veto != "") != c.isVetoed {
			t.Errorf("%+v: got %q", c, veto)
		}
	}
}
